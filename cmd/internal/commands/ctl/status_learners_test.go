package ctl

import (
	"testing"
)

func TestRankRuns(t *testing.T) {
	if got := rankRuns([]int{0, 1, 2, 3, 5, 6, 7, 8, 9, 11}); got != "0 1 2 3 5-9 11" {
		t.Error(got)
	}
}
