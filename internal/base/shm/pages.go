package shm

import (
	"context"
	"slices"
	"unsafe"
)

// hugePage is the size of a huge page on most systems. Passes over large vectors are faster in such pages.
const hugePage = 2 << 20

// Large reports whether n values are enough to gain from [Populate] or [File.Populate].
func Large(n int) bool { return 4*n >= hugePage }

// Populate has the system allocate the pages of x, which is from [Private], until ctx is done. That is faster than a
// page fault for each. The contents do not change, and other goroutines may use them meanwhile.
func Populate(ctx context.Context, x []float32) {
	// The process cannot map memory during a request, so each is short.
	for part := range slices.Chunk(unsafe.Slice((*byte)(unsafe.Pointer(unsafe.SliceData(x))), 4*len(x)), hugePage) {
		if ctx.Err() == nil {
			populate(part)
		}
	}
}

// Populate is like the function [Populate] for a file that this process has made, and gives it huge pages if the system
// has some. It also ends when f is closed. The caller must hold a reference.
func (f *File) Populate(ctx context.Context) {
	for at := 0; at < len(f.Bytes) && ctx.Err() == nil && !f.Closed(); at += hugePage {
		i, part := at/hugePage, f.Bytes[at:min(at+hugePage, len(f.Bytes))]
		if i < len(f.huge) && (f.huge[i].Load() || collapse(part)) {
			f.huge[i].Store(true)
		} else {
			populate(part)
		}
	}
}

// Huge reports whether the byte of f at the given offset is known to lie in a huge page.
func (f *File) Huge(at int) bool { return at/hugePage < len(f.huge) && f.huge[at/hugePage].Load() }
