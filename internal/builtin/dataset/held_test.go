package dataset

import (
	"slices"
	"testing"
)

// No example that is held out is among those for training, and all are in one of the two.
func TestHoldOut(t *testing.T) {
	s, err := Source{Name: "digits"}.Load(1)
	if err != nil {
		t.Fatal(err)
	}
	key := func(d *Examples, i int) string {
		b := make([]byte, d.Dim+1)
		for k, x := range d.X[i*d.Dim : (i+1)*d.Dim] {
			b[k] = byte(x * 255)
		}
		b[d.Dim] = byte(d.Y[i])
		return string(b)
	}
	all := func(d *Examples) (keys []string) {
		for i := range d.N {
			keys = append(keys, key(d, i))
		}
		slices.Sort(keys)
		return keys
	}
	h := s.HoldOut(0.2, 7)
	want, test := all(s.Train), all(s.Test)
	got := append(all(h.Train), all(h.Test)...)
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Error("the two parts are not all training examples once")
	}
	if n := len(want); h.Test.N < n/5-5 || h.Test.N > n/5+5 {
		t.Errorf("%d of %d are held out, want a fifth", h.Test.N, n)
	}
	for _, k := range all(h.Test) {
		if _, in := slices.BinarySearch(test, k); in {
			t.Fatal("an example of the test part is among those that trials are judged on")
		}
	}
	if other := s.HoldOut(0.2, 8); slices.Equal(all(other.Test), all(h.Test)) {
		t.Error("another seed holds out the same examples")
	}
}
