package main

import (
	"math"
	"testing"

	"go.yaml.in/yaml/v3"
)

// The last variant of every claim runs, and its measure is a number.
func TestClaims(t *testing.T) {
	var claims []claim
	if err := yaml.Unmarshal(claimsFile, &claims); err != nil {
		t.Fatal(err)
	}
	for _, c := range claims {
		c.Set = append(c.Set, "steps=2", "optimizer.schedule.warmup=0", "data.keep=200")
		if x, _, err := c.run(c.Variants[len(c.Variants)-1], 0.01, 1); err != nil || math.IsNaN(x) {
			t.Errorf("%s: %v, %v", c.Name, x, err)
		}
	}
}
