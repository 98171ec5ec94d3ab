package main

import (
	"testing"

	"tributary/worker"
)

func TestAgentsMeet(t *testing.T) {
	moves := 0.0
	if err := learn(func(e worker.Evaluated) error { moves = -e.Measures[0].Value; return nil }); err != nil || moves < 1 || moves > 5 {
		t.Errorf("%v moves, want at most 5: %v", moves, err)
	}
}
