package mask

// Other packages find these methods by type assertions on errors. Each implementation is assigned
// to its interface where it is declared, so that renaming a method in one place does not compile.

// Masked is an error that [Hide] has wrapped.
type Masked interface {
	error

	// Unmask returns the original error, for code that walks an error from the outside in.
	Unmask() error
}

// Caused is an error of the library that wraps several, of which one says what happened. The others
// are only its causes.
type Caused interface {
	error

	// Primary returns the error that says what happened. That error decides the gRPC status.
	Primary() error
}
