package objective

import (
	"os"
	"testing"

	goldenfiles "tributary/internal/test/golden"
	"tributary/optim"
	"tributary/tape"
)

// TestMain makes all objectives record their calls if the tests of the Python package ask for that.
func TestMain(m *testing.M) {
	if goldenfiles.CallsDir != "" {
		var defs []Def
		for _, name := range append(Names(), "road of recorded networks") { // Names omits this hidden objective.
			d, _ := Lookup(name)
			formula := d.Loss
			d.Loss = goldenfiles.Recorded(name, func(b *Batch) tape.Value { return b.mean(formula(b)) })
			defs = append(defs, d)
		}
		registry = optim.Registry[Def]{}
		for _, d := range defs {
			Register(d)
		}
	}
	os.Exit(m.Run())
}
