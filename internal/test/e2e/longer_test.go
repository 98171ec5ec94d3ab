package e2e

import (
	"regexp"
	"strings"
	"testing"

	"tributary/internal/core/watch"
)

// TestLonger: a finished job says so, with the accuracy that it ended with, to those who
// submit it again. Made longer it goes on, to the model of a job that was as long from the
// start.
func TestLonger(t *testing.T) {
	t.Parallel()
	sets := []string{"workers=2", "eval.every=1000", "checkpoint.every=50", "optimizer={rule: adamw, hyper: {lr: 0.01}, schedule: {kind: constant}}"}
	r := newSteadyRig(t, smallJob(t, append(sets, "steps=20")...))
	ps := func(args ...string) *proc { return start(t, args[0], "ps", append(args, "--nats", r.url)...) }
	if code, _ := ps("resume", "small", "--set", "steps=30").exits(patience); code != 1 {
		t.Errorf("a job that waits for its workers was changed: exit code %d", code)
	}
	for _, server := range []string{"ps-1", "ps-2"} { // without gossip, too
		if out := ps("nodes").succeeds(); !regexp.MustCompile(server + `  server  -        alive  (devel|\d+\.\d+)`).MatchString(out) {
			t.Errorf("ps nodes without %s: %s", server, out)
		}
	}
	// Stopped before it began and resumed, it waits for workers, who come one by one.
	ps("stop", "small").succeeds()
	ps("resume", "small").succeeds()
	r.worker("w1")
	r.until("a worker waits for the other", func(s *watch.Status) bool { return s.State == watch.Waiting && s.Live() == 1 })
	r.worker("w2")
	r.final()
	if s := r.until("its accuracy", func(s *watch.Status) bool { return s.Accuracy > 0 }); s.State != watch.Finished || s.Step != 20 {
		t.Errorf("%+v", s)
	}
	job := write(t, r.spec)
	for _, args := range [][]string{{"submit", job}, {"resume", "small"}} {
		p := ps(args...)
		if p.exits(patience); !strings.Contains(p.output(), "has finished after 20 steps") || !strings.Contains(p.output(), "ps resume small --set steps=40") {
			t.Errorf("ps %s of a finished job: %s", args[0], p.output())
		}
	}
	for set, want := range map[string]string{"steps=20": "has made all its 20 steps", "chunk=32": "chunk: cannot change in a run", "stepz=1": `did you mean "steps"?`} {
		p := ps("resume", "small", "--set", set)
		if code, _ := p.exits(patience); code != 1 || !strings.Contains(p.output(), want) {
			t.Errorf("resume --set %s: exit code %d, %s", set, code, p.output())
		}
	}
	ps("resume", "small", "--set", "steps=30", "--set", "workers=1").succeeds()
	r.worker("w3")
	got := r.final()
	same(t, got, reference(t, smallJob(t, append(sets, "steps=30")...)))
	r.end()
}
