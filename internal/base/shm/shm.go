// Package shm is memory that processes on one host share: files without a name,
// which are handed over as descriptors. Nothing is left of them when the last
// process that maps them has ended, however it ended.
package shm

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"unsafe"
)

// File is memory that other processes can map, or that another one has made. It is
// given back when all that retained it have released it: a later read ends the process.
type File struct {
	Bytes  []byte
	fd     int
	ours   bool
	refs   atomic.Int32
	closed atomic.Bool
	huge   []atomic.Bool // for each aligned part of that size, whether it is a huge page; nil unless ours
}

// Page is the alignment that mapped positions must have. It is a multiple of the page size of every system.
const Page = 1 << 16

// Make returns n bytes of zeros and whatever fills the last page, at the end of which is
// the file's tag. With locked set only this process can write them.
func Make(n int, locked bool) (*File, error) {
	f, err := create((n+tagBytes+Page-1)/Page*Page, locked)
	if err != nil {
		return nil, fmt.Errorf("%d bytes to share with other processes: %w", n, err)
	}
	f.ours, f.huge = true, make([]atomic.Bool, len(f.Bytes)/hugePage)
	return f.enter(), nil
}

// Open maps what another process has made, for reading. It takes the descriptor over,
// and refuses memory that its maker could take away again, and this process with it.
func Open(fd int) (*File, error) {
	f, err := open(fd)
	if err != nil {
		return nil, fmt.Errorf("memory of another process: %w", err)
	}
	return f.enter(), nil
}

// Tag is a number beside the memory, 0 at first, that says what lies in it. Its owner
// changes it before it writes there again; a process that has read something looks whether it is
// still the same.
func (f *File) Tag() *atomic.Uint64 {
	return (*atomic.Uint64)(unsafe.Pointer(&f.Bytes[len(f.Bytes)-tagBytes]))
}

const tagBytes = 8

// FD is the file's descriptor in this process.
func (f *File) FD() int { return f.fd }

// Ours reports whether this process made the file.
func (f *File) Ours() bool { return f.ours }

// Float32s are the first n numbers of the file.
func (f *File) Float32s(n int) []float32 {
	return unsafe.Slice((*float32)(unsafe.Pointer(&f.Bytes[:4*max(n, 1)][0])), n)
}

// Retain adds a reference to those that keep the memory.
func (f *File) Retain() { f.refs.Add(1) }

// Release drops a reference to f and frees f after the last one. The caller of [Make] or [Open] holds the first
// reference.
func (f *File) Release() {
	if f.refs.Add(-1) == 0 {
		f.leave()
		free(f)
	}
}

// Close is the Release of the file's maker. Those it was handed to are told.
func (f *File) Close() {
	f.closed.Store(true)
	f.Release()
}

// Closed reports whether the file's maker needs it no more.
func (f *File) Closed() bool { return f.closed.Load() }

// files are all of this process, by address: [Of] looks at every tensor that is sent.
var (
	files    atomic.Pointer[[]*File]
	entering sync.Mutex
)

func address(b []byte) uintptr { return uintptr(unsafe.Pointer(unsafe.SliceData(b))) }

func place(all []*File, at uintptr) (int, bool) {
	return slices.BinarySearchFunc(all, at, func(f *File, at uintptr) int {
		switch a := address(f.Bytes); {
		case a+uintptr(len(f.Bytes)) <= at:
			return -1
		case a > at:
			return 1
		}
		return 0
	})
}

func all() []*File {
	if p := files.Load(); p != nil {
		return *p
	}
	return nil
}

func (f *File) enter() *File {
	entering.Lock()
	defer entering.Unlock()
	f.refs.Store(1)
	i, _ := place(all(), address(f.Bytes))
	more := slices.Insert(slices.Clone(all()), i, f)
	files.Store(&more)
	return f
}

func (f *File) leave() {
	entering.Lock()
	defer entering.Unlock()
	less := slices.DeleteFunc(slices.Clone(all()), func(g *File) bool { return g == f })
	files.Store(&less)
}

// Of returns the file that b lies in, and where; nil if it lies elsewhere.
func Of(b []byte) (f *File, at int) {
	if len(b) == 0 {
		return nil, 0
	}
	list := all()
	i, ok := place(list, address(b))
	if !ok {
		return nil, 0
	}
	return list[i], At(list[i], b)
}

// At is where in f, which it lies in, b begins.
func At(f *File, b []byte) int { return int(address(b) - address(f.Bytes)) }
