package node

import (
	"errors"
	"os"
	"syscall"
)

// allocate gives file the given number of bytes on its disk. It first looks at the free space, because a failing
// attempt would fill the disk for a moment, and other processes may write there.
func allocate(file *os.File, bytes int64) error {
	var disk syscall.Statfs_t
	known := syscall.Fstatfs(int(file.Fd()), &disk) == nil && disk.Blocks > 0
	if known && disk.Bavail*uint64(disk.Bsize) < uint64(bytes) {
		return syscall.ENOSPC
	}
	err := syscall.Fallocate(int(file.Fd()), 0, 0, bytes)
	if errors.Is(err, errors.ErrUnsupported) {
		return fillWithZeros(file, bytes)
	}
	return err
}
