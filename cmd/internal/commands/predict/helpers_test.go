package predict

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"tributary/cmd/internal/commands/up"
	"tributary/cmd/internal/frontend/jobflags"
	"tributary/worker"
)

// policyTask returns the task of tributary up with these assignments.
func policyTask(sets string) (*worker.Task, error) {
	s, err := (&jobflags.Flags{Set: strings.Fields(sets)}).Load()
	if err != nil {
		return nil, err
	}
	return worker.NewTask(s)
}

func wantLine(t *testing.T, err error, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if got := fmt.Sprint(err); !strings.Contains(got, text) || strings.Contains(got, "\n") {
			t.Errorf("got %v, want one line with %q", err, text)
		}
	}
}

// brief runs the digits job for a few steps with a constant rate.
func brief(dir string, sets ...string) *up.Cmd {
	c := &up.Cmd{RunFlags: up.RunFlags{Dir: dir, Plain: true}}
	c.Set = append([]string{"steps=6", "servers=1", "workers=1", "ranks=2", "eval.every=0", "optimizer.schedule={kind: constant, warmup: 0}"}, sets...)
	return c
}

func read(t *testing.T, name string) []byte {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return b
}
