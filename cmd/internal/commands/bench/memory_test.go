package bench

import (
	"os"
	"runtime"
	"testing"
	"time"
)

func TestProcWatch(t *testing.T) {
	start := time.Now()
	m := procWatch{start: start, all: []sample{{0, 100}, {time.Second, 200}, {2 * time.Second, 600}}}
	if n, ok := m.grown(start.Add(500*time.Millisecond), start.Add(1500*time.Millisecond)); !ok || n != 250 {
		t.Errorf("grown by %v, %t, want 250", n, ok)
	}
	if _, ok := m.grown(start, start.Add(3*time.Second)); ok {
		t.Error("knows what was after the last look")
	}
	if runtime.GOOS == "linux" {
		for begun := time.Now(); worked(os.Getpid()) == 0; {
			if time.Since(begun) > time.Minute {
				t.Fatal("a busy process has no processor time")
			}
		}
	}
}
