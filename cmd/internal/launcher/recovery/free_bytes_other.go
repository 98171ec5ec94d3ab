//go:build !unix

package recovery

// freeBytes reports that the free space is unknown.
func freeBytes(string) (free uint64, known bool) { return 0, false }
