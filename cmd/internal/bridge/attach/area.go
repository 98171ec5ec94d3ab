package attach

import "tributary/internal/base/shm"

// Area is a region of shared memory that grows on demand. The zero value is empty.
type Area struct {
	file   *shm.File // nil before its first use
	region int
}

// Bytes returns the area's memory, which is valid until the area grows or is closed.
func (a *Area) Bytes() []byte {
	if a.file == nil {
		return nil
	}
	return a.file.Bytes
}

// Region returns the ID by which the parent knows the area.
func (a *Area) Region() int { return a.region }

// Grow makes the area hold at least n bytes, and loses its contents if it was smaller. It returns the region that the
// parent can unmap then, or 0.
func (a *Area) Grow(m *Memory, n int) (replaced int, err error) {
	if len(a.Bytes()) >= n {
		return 0, nil
	}
	file, err := shm.Make(n+n/8, false) // Pages take memory only once they are written.
	if err != nil {
		return 0, err
	}
	replaced = a.region
	a.Close()
	a.file = file
	a.region, err = m.mapNew(file.FD(), mapping{Len: len(file.Bytes)})
	return replaced, err
}

// Close frees the memory, and leaves the area empty.
func (a *Area) Close() {
	if a.file != nil {
		a.file.Close()
	}
	*a = Area{}
}
