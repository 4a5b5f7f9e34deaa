package recipes

// row stands for your data.
type row struct {
	key, value string
	version    uint64 // 0 if there is no such key
}
