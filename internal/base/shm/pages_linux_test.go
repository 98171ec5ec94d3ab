package shm

import "testing"

// Populating a file loses no value that is written before or meanwhile.
func TestPopulateKeepsContents(t *testing.T) {
	const n = 3*hugePage/4 + 1000
	f, err := Make(4*n, true)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if address(f.Bytes)%hugePage != 0 {
		t.Errorf("the file is mapped at %#x, where it cannot have huge pages", address(f.Bytes))
	}
	x, done := f.Float32s(n), make(chan struct{})
	for i := range x {
		if x[i] = float32(i); i == 1000 {
			go func() { f.Populate(t.Context()); close(done) }()
		}
	}
	<-done
	for i := range x {
		if x[i] != float32(i) {
			t.Fatalf("value %d is %v", i, x[i])
		}
	}
	if f.Huge(len(f.Bytes) - 1) {
		t.Error("the short end of the file counts as a huge page")
	}
}
