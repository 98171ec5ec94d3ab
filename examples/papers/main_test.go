package main

import (
	"math"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// The last variant of every claim runs, and its measure is a number, at which its curve ends.
func TestClaims(t *testing.T) {
	var claims []claim
	if err := yaml.Unmarshal(claimsFile, &claims); err != nil {
		t.Fatal(err)
	}
	for _, c := range claims {
		short := []string{"steps=2", "optimizer.schedule.warmup=0", "data.keep=200"}
		if strings.Contains(c.Job, "federated") {
			short = []string{"federated.rounds=1"}
		}
		c.Set = append(c.Set, short...)
		m, err := c.run(c.Variants[len(c.Variants)-1], 0.01, 1)
		if err != nil {
			t.Fatalf("%s: %v", c.Name, err)
		}
		if x := measures[c.Measure].of(m); math.IsNaN(x) || c.Curves && !slices.Equal(m.curve.Y, []float64{x}) {
			t.Errorf("%s: %v, and the curve %v", c.Name, x, m.curve.Y)
		}
	}
}
