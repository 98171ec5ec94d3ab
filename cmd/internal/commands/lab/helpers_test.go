package lab

import (
	"os"
	"testing"

	"tributary/cmd/internal/commands/up"
)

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
