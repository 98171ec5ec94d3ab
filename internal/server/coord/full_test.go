package coord

import (
	"testing"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/table"
)

// A job halts at the lowest step that a full shard asks for, whichever report comes first, and only after its checkpoint.
// A new coordinator completes the halt.
func TestFullTables(t *testing.T) {
	o := running(t, func(c *Config) { c.SetTables([]table.Table{{Name: "user"}}, 1<<20) })
	report := func(k int, version, haltAt uint64) {
		o.fromShard(k, wire.Header{Kind: wire.Report, Lo: version, Hi: version, Free: haltAt + 1}, nil)
		o.tick(longestGap)
	}
	o.said(ToShard, wire.Hold)
	report(0, 12, 13)
	report(1, 11, 12)
	if s := o.c.Status(o.now); s.State != "running" {
		t.Fatalf("the job is %s before all shards have reached step 12", s.State)
	}
	report(1, 12, 12)
	o.held(12)
	if d := o.last(); d.Kind != ledger.Stop || d.Step != 12 || !d.Move {
		t.Fatalf("decided %+v, want a stop at step 12 that keeps the workers", d)
	}
	if s := o.c.Status(o.now); s.State != "stopping" || s.Moving != "" {
		t.Errorf("while its checkpoint is written, the job is %s, and moves because %q", s.State, s.Moving)
	}
	o.restart()
	o.saved(12)
	o.tick(longestGap)
	if d := o.last(); d.Kind != ledger.Halt || d.Reason != o.c.cfg.FullReason() || o.c.led.Newest().Step != 12 {
		t.Fatalf("decided %+v with the checkpoint %v", d, o.c.led.Newest())
	}
}
