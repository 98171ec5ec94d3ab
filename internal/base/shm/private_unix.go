//go:build unix

package shm

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// Private returns n zeros for this process alone, outside the Go heap if possible, and a function that frees them. The
// garbage collector lets garbage grow in proportion to the heap, and frees nothing at once, so large vectors that live
// long are cheaper here. They must not be used after free.
func Private(n int) (x []float32, free func()) {
	if 4*n >= Page {
		if b, err := unix.Mmap(-1, 0, 4*n, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON); err == nil {
			preferHugePages(b)
			return unsafe.Slice((*float32)(unsafe.Pointer(&b[0])), n), func() { _ = unix.Munmap(b) } // it fails only for another address
		}
	}
	return make([]float32, n), func() {}
}

// Evict removes the pages around b, which lies in f, from this process's resident memory. Their contents stay in the
// file, and a later read maps them again. The neighbouring pages go too, because the system maps those with every read.
func (f *File) Evict(b []byte) {
	at := At(f, b)
	lo, hi := max(0, at/Page-1)*Page, min(len(f.Bytes), ((at+len(b))/Page+2)*Page)
	_ = unix.Madvise(f.Bytes[lo:hi], unix.MADV_DONTNEED) // if it fails, the pages stay
}
