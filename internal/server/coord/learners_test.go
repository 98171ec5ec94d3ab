package coord

import (
	"testing"

	"tributary/comm/wire"
	"tributary/internal/core/protocol"
)

// Learners whose loops hang still send heartbeats, and no round is called.
func TestWaitingForInnerSteps(t *testing.T) {
	o := running(t, func(c *Config) { c.Closing.Fragments, c.Phases = 2, 2 })
	pace := func(name string, steps float64) {
		inc := o.c.workers.byName[name].inc
		h := wire.Header{Kind: wire.Call, Job: "job", Timeline: 1, Worker: name, Incarnation: inc, Run: inc}
		o.c.learners.handle(wire.NewMessage(h, protocol.Pace{Steps: steps, Step: 1}.Encode(), nil), o.now)
	}
	for i, want := range []string{"", "", "inner steps of a and b"} {
		o.now += longStep
		o.report(0, 0)
		pace("a", 1)
		pace("b", float64(1+min(i, 1)))
		got := ""
		if w := o.c.learners.waiting(o.now); w != nil {
			got = w.Text
		}
		if got != want {
			t.Errorf("turn %d waits for %q, want %q", i, got, want)
		}
	}
}
