//go:build !unix

package shm

// Private returns n zeros for this process alone, and a function that frees them. On this system they are on the Go
// heap.
func Private(n int) (x []float32, free func()) { return make([]float32, n), func() {} }

// Evict does nothing on this system, which maps no files of other processes.
func (f *File) Evict([]byte) {}
