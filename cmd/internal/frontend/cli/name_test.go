package cli

import (
	"log/slog"
	"testing"
)

// A server that starts again in its folder is the same node.
func TestKeptName(t *testing.T) {
	dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
	name := func(given string) string {
		t.Helper()
		s, err := KeptName(dir, given, "ps", log)
		if err == nil {
			err = KeepName(dir, s)
		}
		if err != nil || s == "" {
			t.Fatalf("name %q: %v", s, err)
		}
		return s
	}
	first := name("")
	if again := name(""); again != first {
		t.Errorf("started again it is %s, not %s", again, first)
	}
	if got := name("ps-1"); got != "ps-1" {
		t.Errorf("named ps-1 it is %s", got)
	}
	if got := name(""); got != "ps-1" {
		t.Errorf("ps-1 started again is %s", got)
	}
}
