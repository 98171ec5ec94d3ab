package shm

import (
	"os"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

func create_(t *testing.T, n int, locked bool) *File {
	t.Helper()
	f, err := Make(n, locked)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(f.Close)
	return f
}

// reopen plays another process, which has a descriptor of its own.
func reopen(t *testing.T, f *File) *File {
	t.Helper()
	fd, err := unix.Dup(f.FD())
	if err != nil {
		t.Fatal(err)
	}
	g, err := Open(fd)
	if err != nil {
		t.Fatal(err)
	}
	return g
}

func TestFile(t *testing.T) {
	f := create_(t, 100, true)
	f.Float32s(25)[7] = 3
	g := reopen(t, f)
	if g.Float32s(25)[7] != 3 || !f.Ours() || g.Ours() {
		t.Error("another process sees something else")
	}
	if f.Tag().Store(9); g.Tag().Load() != 9 || f.Float32s(25)[24] != 0 {
		t.Error("another process sees another tag, or it lies in the memory")
	}
	if x, at := Of(f.Bytes[40:50]); x != f || at != 40 {
		t.Errorf("Of = %p at %d, want %p at 40", x, at, f)
	}
	if x, _ := Of(make([]byte, 10)); x != nil {
		t.Error("memory of Go's is in a file")
	}
	if _, err := unix.Mmap(g.FD(), 0, Page, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED); err == nil {
		t.Error("another process can write locked memory")
	}
	if err := unix.Ftruncate(g.FD(), 0); err == nil {
		t.Error("the memory can be taken away")
	}
	inside := g.Bytes[10:20]
	g.Retain()
	g.Close()
	if x, _ := Of(inside); x != g || !g.Closed() {
		t.Error("gone though somebody has retained it")
	}
	g.Release()
	if x, _ := Of(inside); x != nil {
		t.Error("still there")
	}
}

// A file that its maker could shorten would end its reader.
func TestOpenRefuses(t *testing.T) {
	fd, err := unix.MemfdCreate("x", unix.MFD_ALLOW_SEALING)
	if err != nil {
		t.Fatal(err)
	}
	if err := unix.Ftruncate(fd, Page); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(fd); err == nil {
		t.Error("memory without seals was taken")
	}
	null, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer null.Close()
	fd, err = unix.Dup(int(null.Fd()))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Open(fd); err == nil {
		t.Error("a device was taken")
	}
}

// A window is made of others' pages where these fit, and takes copies elsewhere, in any
// order.
func TestWindow(t *testing.T) {
	const page, n = Page / 4, 2*Page/4 + 100 // the last page is not full
	w := NewWindow(n)
	defer w.Close()
	if len(w.Data) != n || w.Holds(make([]float32, 4)) || w.Holds(make([]float32, 2*n)) || !w.Holds(w.Data[n-1:]) {
		t.Fatal("the window does not know what it holds")
	}
	a, b := create_(t, 4*3*page, false), create_(t, 4*3*page, false)
	far, near := reopen(t, a), reopen(t, b)
	defer far.Close()
	defer near.Close()
	show := func(lo, hi int, f *File, from int) bool { return w.Show(w.Data[lo:hi], f.Bytes[4*from:4*(from+hi-lo)]) }
	if !show(0, page, far, page) || !show(2*page, n, far, 0) || show(page, 2*page, far, 10) || show(0, page, a, 0) {
		t.Fatal("what was shown in place is not what can be")
	}
	if !show(0, page, far, page) {
		t.Fatal("not shown again")
	}
	a.Float32s(2 * page)[page+5], a.Float32s(1)[0] = 7, 8
	if w.Data[5] != 7 || w.Data[2*page] != 8 {
		t.Errorf("%v and %v, want 7 and 8", w.Data[5], w.Data[2*page])
	}
	own, parts, change := w.Parts(0)
	if own == nil || len(parts) != 2 || parts[0] != (Part{far, 4 * page, 4 * page}) {
		t.Errorf("parts %+v", parts)
	}
	if !show(0, page, near, 0) || w.Data[5] != 0 {
		t.Error("another server's memory is not shown in place of the first one's")
	}
	if w.Show(w.Data[:page], make([]byte, 4*page)) {
		t.Error("memory that cannot be mapped was shown")
	}
	w.Data[5] = 9 // as the caller copies
	if _, parts, now := w.Parts(0); len(parts) != 1 || now == change || b.Float32s(6)[5] != 0 {
		t.Errorf("after a copy: parts %+v, change %d", parts, now)
	}
	if !slices.Equal(a.Float32s(2 * page)[page:page+6], []float32{0, 0, 0, 0, 0, 7}) {
		t.Error("a copy was written into another process's memory")
	}
}
