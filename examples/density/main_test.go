package main

import (
	"testing"

	"tributary/objective"
)

func TestBothFindTheMean(t *testing.T) {
	for name, rate := range map[string]float64{"meco": 0.03, "nce": 0.3} {
		l, err := objective.New(objective.Config{Rule: name})
		if err != nil {
			t.Fatal(err)
		}
		if n := settle(l, rate, 1); n == 0 || n > steps*3/4 {
			t.Errorf("%s settles after %d of %d steps", name, n, steps)
		}
	}
}
