package coord

import (
	"slices"
	"strings"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/watch"
)

// pass lets time go by in which only the named workers and the shards send heartbeats.
func (o *office) pass(d time.Duration, alive ...string) {
	o.t.Helper()
	for ; d > 0; d -= timeout / 4 {
		o.tick(timeout / 4)
		o.beat(alive...)
		for k := range o.epochs {
			o.fromShard(k, wire.Header{Kind: wire.Alive}, nil)
		}
	}
}

func (o *office) wantVanished(names ...string) {
	o.t.Helper()
	var got []string
	if w := o.c.Status(o.now).Vanished; w != nil {
		got = w.Names
	}
	if !slices.Equal(got, names) {
		o.t.Fatalf("the status names %q as vanished, want %q", got, names)
	}
}

func TestVanishedWorkerIsNamedForFiveMinutes(t *testing.T) {
	o := running(t, nil)
	o.pass(2*timeout, "a")
	s := o.c.Status(o.now)
	if v := s.Verdict(); v.Level != watch.Late || !strings.HasPrefix(v.Text, "b has vanished") || v.Command != "tributary worker run --job job --name b" {
		t.Errorf("the verdict is %+v", v)
	}
	o.pass(lostFor-3*timeout, "a")
	o.wantVanished("b")
	o.pass(2*timeout, "a")
	o.wantVanished()
}

func TestVanishedWorkerIsNamedUntilItIsReplaced(t *testing.T) {
	o := running(t, nil)
	o.join("c", 3)
	o.join("d", 4)
	o.join("e", 5)
	o.leave("e")
	o.pass(2*timeout, "a")
	o.wantVanished("b", "c", "d")
	o.join("c", 33) // A restart replaces no other worker.
	o.wantVanished("b", "d")
	o.join("f", 6)
	o.wantVanished("d")
	o.beat("d")
	o.wantVanished()
}

// The shards have waited for the ranks of b, which says nothing about the worker that has them next.
func TestHeirOfALostWorkerIsNotSlow(t *testing.T) {
	o := running(t, nil)
	for step := range uint64(3) {
		o.pass(500*time.Millisecond, "a", "b")
		o.report(step+1, step+1)
	}
	slow := func() *watch.Slow {
		o.fromShard(0, wire.Header{Kind: wire.Awaited, Count: 4}, wire.Bytes64([]float64{1, 0.5, 3, 0.5}))
		return o.c.Status(o.now).Slow
	}
	o.pass(2*timeout, "a")
	o.pass(lateOver+lateFor, "a")
	if x := slow(); x != nil {
		t.Errorf("%s is slow, although no other worker waits", x.Worker)
	}
	o.join("c", 3)
	o.join("d", 4)
	o.pass(2*timeout, "a", "c")
	if x := slow(); x != nil {
		t.Errorf("%s is slow just after a loss", x.Worker)
	}
	o.pass(lateOver+lateFor, "a", "c")
	if slow() == nil {
		t.Error("no worker is slow long after the loss")
	}
}

func TestHeirOfALostWorkerIsNotWaitedFor(t *testing.T) {
	o := running(t, nil)
	for k := range o.epochs {
		o.fromShard(k, wire.Header{Kind: wire.Waiting, Ranks: 4}, []byte{0b1010})
	}
	for o.c.workers.lives("b") {
		o.pass(timeout/4, "a")
	}
	s := o.c.Status(o.now)
	if v := s.Verdict(); !strings.HasPrefix(v.Text, "b has vanished") {
		t.Errorf("just after a has got the ranks of b, the verdict is %q", v.Text)
	}
	o.pass(timeout, "a")
	s = o.c.Status(o.now)
	if v := s.Verdict(); !strings.HasPrefix(v.Text, "Waiting for a, for 2 s") {
		t.Errorf("after a has not pushed them either, the verdict is %q", v.Text)
	}
}
