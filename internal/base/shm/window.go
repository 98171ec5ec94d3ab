package shm

import (
	"maps"
	"sync"
	"unsafe"
)

// Window is a buffer of numbers that avoids copying those that arrive in files of other processes. It maps such files
// over its own memory, piece by piece, wherever both begin at the start of a page. Its methods are safe for concurrent
// use; a caller that reads the numbers must ensure that they do not change meanwhile.
type Window struct {
	Data []float32

	mu     sync.Mutex
	own    *File        // nil where memory cannot be shared
	parts  map[int]Part // what covers own, by its position there; guarded by mu
	change uint64       // of parts; guarded by mu
}

// Part is a piece of a window that lies in another file. Positions are in bytes.
type Part struct {
	File *File
	At   int // in the file
	Len  int
}

// NewWindow returns room for n numbers. Close gives it back.
func NewWindow(n int) *Window {
	f, err := create(max(1, (4*n+Page-1)/Page)*Page, false)
	if err != nil { // it is received into all the same, as copies
		return &Window{Data: make([]float32, n)}
	}
	return &Window{Data: f.Float32s(n), own: f, parts: map[int]Part{}}
}

// Holds reports whether dst is part of the window.
func (w *Window) Holds(dst []float32) bool {
	at := address32(dst) - address32(w.Data)
	return len(dst) > 0 && len(dst) <= len(w.Data) && at <= uintptr(4*len(w.Data)-4*len(dst)) // a negative one is very large
}

// Show makes dst, which is part of the window, what x is, which lies in a file of
// another process. If that is not possible it says false, and the caller copies x there.
func (w *Window) Show(dst []float32, x []byte) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.own == nil || len(x) != 4*len(dst) {
		return false
	}
	pos, n := int(address32(dst)-address32(w.Data)), len(x)
	f, from := Of(x)
	if pos+n == 4*len(w.Data) { // the rest of the last page is unused
		n = (n + Page - 1) / Page * Page
	}
	have, covered := w.parts[pos]
	if f == nil || f.ours || pos%Page != 0 || from%Page != 0 || n%Page != 0 || from+n > len(f.Bytes) {
		if covered && cover(w.addr(pos), w.own, pos, have.Len, true) == nil {
			w.drop(pos)
		}
		return false
	}
	if have == (Part{f, from, n}) {
		return true
	}
	if cover(w.addr(pos), f, from, n, false) != nil {
		return false
	}
	w.drop(pos)
	f.Retain()
	w.parts[pos] = Part{f, from, n}
	return true
}

func (w *Window) addr(pos int) unsafe.Pointer { return unsafe.Pointer(&w.own.Bytes[pos]) }

func (w *Window) drop(pos int) {
	w.change++
	if p, ok := w.parts[pos]; ok {
		delete(w.parts, pos)
		p.File.Release()
	}
}

// Close frees the window's memory. Data must not be read afterward.
func (w *Window) Close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.own == nil {
		return
	}
	for pos := range w.parts {
		w.drop(pos)
	}
	free(w.own)
	w.own, w.Data = nil, nil
}

// Parts say how another process can see what the window shows: it maps the window's own
// file, and over it each part of others, by position. change differs whenever they do,
// and is not 0; a caller that knows it gets no parts.
func (w *Window) Parts(known uint64) (own *File, parts map[int]Part, change uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if change = w.change + 1; change != known {
		parts = maps.Clone(w.parts)
	}
	return w.own, parts, change
}

func address32(x []float32) uintptr { return uintptr(unsafe.Pointer(unsafe.SliceData(x))) }
