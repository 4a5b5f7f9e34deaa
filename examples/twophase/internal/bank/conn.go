package bank

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// Database is the address of one bank.
type Database struct {
	Name string
	DSN  string
}

// The lock timeout turns a distributed deadlock, which no server can see, into a no vote. The idle timeout rolls
// back a transaction whose coordinator stalled before preparing it.
const (
	LockTimeout = 300 * time.Millisecond
	idleTimeout = 5 * time.Second
	CallTimeout = 5 * time.Second // for one round trip
)

// Dial connects to a bank. name is the application_name that Fence matches.
func Dial(ctx context.Context, b Database, name string) (*pgx.Conn, error) {
	config, err := pgx.ParseConfig(b.DSN)
	if err != nil {
		return nil, err
	}
	config.ConnectTimeout = CallTimeout
	millis := func(d time.Duration) string { return fmt.Sprint(d.Milliseconds()) }
	config.RuntimeParams["application_name"] = name
	config.RuntimeParams["lock_timeout"] = millis(LockTimeout)
	config.RuntimeParams["idle_in_transaction_session_timeout"] = millis(idleTimeout)
	return pgx.ConnectConfig(ctx, config)
}

// Execute runs a statement or, if it has no arguments, several.
func Execute(ctx context.Context, conn *pgx.Conn, sql string, args ...any) (pgconn.CommandTag, error) {
	// On a timeout pgx closes the connection, whose state is unknown.
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	return conn.Exec(ctx, sql, args...)
}

// WithConn runs work on a new connection.
func WithConn(ctx context.Context, b Database, work func(*pgx.Conn) error) error {
	conn, err := Dial(ctx, b, "twophase")
	if err == nil {
		defer conn.Close(ctx)
		err = work(conn)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", b.Name, err)
	}
	return nil
}

// A LazyConn connects on first use, and again after the connection is lost. It belongs to one goroutine.
type LazyConn struct {
	db   Database
	name string
	conn *pgx.Conn
}

// Lazy returns a LazyConn with the given application_name.
func (db Database) Lazy(name string) *LazyConn { return &LazyConn{db: db, name: name} }

// Get returns an open connection.
func (l *LazyConn) Get(ctx context.Context) (_ *pgx.Conn, err error) {
	if l.conn == nil || l.conn.IsClosed() {
		l.conn, err = Dial(ctx, l.db, l.name)
	}
	return l.conn, err
}

// Close closes the connection, if there is one.
func (l *LazyConn) Close() {
	if l.conn != nil {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		l.conn.Close(ctx)
	}
}
