package bench

import (
	"io"
	"testing"
)

// A run may be too short to measure its CPU time. That must not produce a ratio that JSON cannot hold.
func TestMeasuresOfShortTurns(t *testing.T) {
	ways := []string{"shared", "tcp"}
	runs := [][]stepResult{{{Step: 1, CPU: 0}, {Step: 2, CPU: 3}}, {{Step: 4, CPU: 5}, {Step: 4, CPU: 6}}}
	rs := []stepResult{{Direct: "shared", Step: 1.5, CPU: 3}}
	rs[0].ratios = pairs(ways, runs, 0)
	all := stepMeasures(rs)
	if err := printMeasures(io.Discard, all); err != nil {
		t.Fatal(err)
	}
	if len(all) != 2 || all[0].Turns != 2 || all[1].Ratio != 2 || all[1].Turns != 1 {
		t.Errorf("got %+v", all)
	}
}
