//go:build !linux

package node

import "os"

// allocate gives file the given number of bytes on its disk.
func allocate(file *os.File, bytes int64) error { return fillWithZeros(file, bytes) }
