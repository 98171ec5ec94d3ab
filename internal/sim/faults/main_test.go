package faults

import (
	"runtime/debug"
	"testing"
)

// TestMain makes collections rarer. A simulation has a small heap, and would spend a quarter of its time on them.
func TestMain(m *testing.M) {
	debug.SetGCPercent(600)
	m.Run()
}
