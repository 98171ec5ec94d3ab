package coord

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
)

// A job of an earlier version resumes from its checkpoint with today's arithmetic, once all
// of its servers have it, and says from which step.
func TestUpgrade(t *testing.T) {
	o := running(t, func(c *Config) { c.Numerics, c.Submitted = 4, 4 })
	if d := o.last(); d.Numerics != 4 {
		t.Errorf("begun by %+v", d)
	}
	o.saved(10)
	o.decided[1].Numerics = 0 // as the first versions decided it
	cfg := o.c.cfg
	cfg.Numerics = 5
	o.c = New(cfg, ledger.Sum(ledger.State{Numerics: cfg.Submitted}, o.decided), o.revision, o.now)
	o.join("a", 1)
	o.join("b", 2)
	o.epochs[0] += 10 // one server was upgraded
	o.outs, o.auto = nil, false

	began := o.now
	for range 3 {
		o.do(o.c.Mixed("ps-2", errors.New("it is older: upgrade server ps-2"), o.now))
		o.fromShard(0, wire.Header{Kind: wire.Ready}, nil)
		o.beat("a", "b")
		o.tick(timeout / 2)
	}
	o.beat("a", "b")
	if w := o.c.Status(o.now).WaitingFor; w == nil || !slices.Equal(w.Names, []string{"ps-2"}) || w.Seconds != (o.now-began).Seconds() || !strings.Contains(w.Hint, "upgrade server ps-2") {
		t.Errorf("the job waits for %+v", w)
	}

	if o.ready(); o.pending == nil || o.pending.Kind != ledger.Begin || o.pending.Numerics != 5 {
		t.Fatalf("proposed %+v", o.pending)
	}
	o.events()
	o.answer(o.pending)
	if _, text := o.events(); !strings.Contains(text, "numerics version 5, those before with version 4") {
		t.Errorf("told %q", text)
	}
	if s := o.c.Status(o.now); s.Numerics != 5 || s.NumericsFrom != 10 || s.WaitingFor != nil {
		t.Errorf("status %+v", s)
	}
}

// A model can be read from servers of any version.
func TestFinishedJobComputesNothing(t *testing.T) {
	o := running(t, func(c *Config) { c.Numerics, c.Submitted = 5, 5 })
	o.saved(100)
	o.report(100, 100)
	o.tick(0)
	if !o.c.Ledger().Finished {
		t.Fatalf("not finished: %+v", o.c.Ledger())
	}
	o.epochs[0] += 10
	o.ready()
	if d := o.last(); d.Kind != ledger.Begin || d.Numerics != 0 {
		t.Errorf("decided %+v", d)
	}
}
