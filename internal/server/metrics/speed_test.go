package metrics

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestSpeed(t *testing.T) {
	var s speed
	now := time.Unix(1e9, 0)
	look := func(after time.Duration, timeline, step uint64, want float64) {
		t.Helper()
		now = now.Add(after)
		if got := s.at(now, timeline, step); got < want*0.99 || got > want*1.01 {
			t.Errorf("timeline %d, step %d: %v steps/s, want %v", timeline, step, got, want)
		}
	}
	const tenth = 100 * time.Millisecond
	look(0, 0, 0, 0)
	look(tenth, 1, 0, 0)
	look(tenth, 1, 300, 0) // a run that goes on: these steps were made before
	look(tenth, 1, 302, 20)
	look(tenth, 1, 304, 20)
	look(time.Second, 1, 304, 20) // it may be at the next one
	look(3*time.Second, 1, 304, 0)
	look(time.Hour, 1, 304, 0)
	look(tenth, 2, 200, 0) // rolled back
	look(tenth, 2, 201, 0)
	look(10*time.Second, 2, 202, 0.1) // a slow job moves, too
	look(10*time.Second, 2, 203, 0.1)
	look(9*time.Second, 2, 203, 0.1)
	look(60*time.Second, 2, 203, 0)
}

func TestLastLine(t *testing.T) {
	name := filepath.Join(t.TempDir(), MetricsFile)
	if got, _ := lastLine(name); got != 0 {
		t.Errorf("no file: %v", got)
	}
	text := `{"step":1,"t":0.5,"loss":1}` + "\n" + `{"step":2,"t":1.25,"loss":1}` + "\n" + `{"step":3,"t":9`
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, step := lastLine(name); step != 2 || got != 1250*time.Millisecond {
		t.Errorf("got %v, want 1.25 s", got)
	}
}
