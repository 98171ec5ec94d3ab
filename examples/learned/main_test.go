package main

import (
	"testing"

	"tributary/internal/test/tier"
)

// A few generations already find better weights than those that they begin with. Without
// TRIBUTARY_LONG=1 the other rules than learned only take theirs.
func TestLearn(t *testing.T) {
	for name, r := range rules {
		t.Run(name, func(t *testing.T) {
			generations, gain := 12, 0.9
			if name == "l2o_pa" { // whose outputs begin as constants
				gain = 0.99
			}
			if name != "learned" && !tier.IsLong() {
				generations = 0
			}
			before, after, _, err := learn(r, generations, 4, func(int, float64) {})
			if err != nil {
				t.Fatal(err)
			}
			if !(after > 0) || generations > 0 && !(after < gain*before) {
				t.Errorf("loss %v, before %v", after, before)
			}
		})
	}
}
