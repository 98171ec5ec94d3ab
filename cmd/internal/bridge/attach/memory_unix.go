//go:build unix

package attach

import (
	"os"
	"syscall"
)

// growAndMap gives f the given size in bytes, and maps all of it. Pages take memory only once they are used.
func growAndMap(f *os.File, size int) ([]byte, error) {
	if err := f.Truncate(int64(size)); err != nil {
		return nil, err
	}
	return syscall.Mmap(int(f.Fd()), 0, size, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
}

// Unmap undoes [Memory.Map].
func Unmap(b []byte) error { return syscall.Munmap(b) }
