package replica

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/snapshot"
	"tributary/shard"
)

// A promoted backup applies the steps in its backlog, which the old primary has acknowledged, and continues under the
// new epoch. The old primary commits nothing more, whether or not it learns of the decision.
func TestPromotion(t *testing.T) {
	p := newPair(t, nil)
	p.backup.slow = true
	for step := range uint64(3) {
		p.push(p.primary, step)
	}
	p.wait(time.Second)
	p.at(p.primary, 3)
	p.failOver(p.primary)
	p.learn(p.backup)
	p.push(p.backup, 3)
	if q := p.backup.queue.inputs; q[len(q)-1].time != p.clock(p.primary) {
		t.Errorf("the promoted backup's shard is at time %v, and the primary's at %v", q[len(q)-1].time, p.clock(p.primary))
	}
	p.backup.slow = false
	p.settle()
	if p.at(p.backup, 4); !bytes.Equal(p.backup.params, undisturbed(t, 4)) || p.backup.Role() != Alone || p.backup.last(wire.Ack).Epoch != p.led.N {
		t.Errorf("the promoted backup is %v and acknowledges in epoch %d", p.backup.Role(), p.backup.last(wire.Ack).Epoch)
	}
	p.backup.sent = nil
	if p.wait(time.Second); p.backup.last(wire.Report).Known != p.led.N {
		t.Errorf("the promoted backup reports %+v", p.backup.last(wire.Report))
	}

	p.push(p.primary, 3)
	p.wait(time.Minute)
	if p.at(p.primary, 3); p.backup.Stats().Refused == 0 {
		t.Error("the old primary's frames are not counted")
	}
	if p.learn(p.primary); p.primary.Role() != Retired || p.primary.Ready() {
		t.Errorf("the old primary is %v", p.primary.Role())
	}
}

func TestPromotionBeforeFirstInput(t *testing.T) {
	p := newPair(t, nil)
	p.tamper = lose
	p.failOver(p.primary)
	p.learn(p.backup)
	p.push(p.backup, 0)
	p.at(p.backup, 1)
}

// A primary waits for a silent backup and reports it. It continues only when a decision has removed the backup.
func TestSilentBackup(t *testing.T) {
	p := newPair(t, nil)
	p.push(p.primary, 0)
	if p.wait(time.Second); p.primary.last(wire.Unacked).Kind != 0 || !p.primary.Quiet() {
		t.Error("the primary waits for a healthy backup")
	}
	p.tamper = lose
	p.push(p.primary, 1)
	p.wait(11 * time.Second)
	p.decide(&ledger.Decision{Kind: ledger.Lead, Leader: "ps-1"})
	p.learn(p.primary)
	p.settle()
	if p.at(p.primary, 1); p.primary.last(wire.Unacked).Nanos < uint64(10*time.Second) || p.primary.Quiet() || p.primary.queue.len() != 3 {
		t.Errorf("the primary reports %+v, and has %d inputs", p.primary.last(wire.Unacked), p.primary.queue.len())
	}
	p.failOver(p.backup)
	p.learn(p.primary)
	p.learn(p.backup)
	p.push(p.primary, 2)
	if p.at(p.primary, 3); p.primary.Role() != Alone || p.backup.Role() != Retired || len(p.network) > 0 {
		t.Errorf("the replicas are %v and %v", p.primary.Role(), p.backup.Role())
	}
}

// saving returns a pair whose replicas are both writing the checkpoint at step 2.
func saving(t *testing.T) *pair {
	p := newPair(t, func(_ int, c *Config) { c.Shard.CutEvery = 2 })
	p.push(p.primary, 0)
	p.push(p.primary, 1)
	return p
}

func TestSavedByBoth(t *testing.T) {
	for first := range 2 {
		p := saving(t)
		sides := []*side{p.primary, p.backup}
		p.tamper = lose // The backup repeats its result.
		p.save(sides[first], 7, nil)
		p.tamper = nil
		if p.wait(time.Second); p.primary.last(wire.Saved).Kind != 0 {
			t.Errorf("the checkpoint is reported when only replica %d has it", first)
		}
		if p.save(sides[1-first], 7, nil); p.primary.last(wire.Saved).Step != 2 {
			t.Error("the checkpoint is not reported")
		}
	}
}

func TestSealsDiffer(t *testing.T) {
	p := saving(t)
	p.save(p.primary, 7, nil)
	p.save(p.backup, 8, nil)
	p.wait(time.Second)
	h := p.primary.last(wire.Report)
	if h.Code != wire.ErrHalted || !strings.HasPrefix(h.Text, "shard 0: ps-1 and ps-2 have written different checkpoints at step 2") ||
		!strings.Contains(h.Text, "gen-1-2.shard-0.db") || p.primary.last(wire.Saved).Kind != 0 {
		t.Errorf("the primary reports %v: %s", h.Code, h.Text)
	}
}

func TestBackupDiskFull(t *testing.T) {
	p := saving(t)
	p.save(p.primary, 7, nil)
	p.save(p.backup, 0, errors.New("no space left on device"))
	p.wait(1100 * time.Millisecond)
	if got, want := p.primary.last(wire.Report).Text, "cannot save the checkpoint at step 2: server ps-2: no space left on device"; got != want {
		t.Errorf("the primary reports %q, want %q", got, want)
	}
	p.save(p.backup, 7, nil)
	if p.save(p.primary, 7, nil); p.primary.last(wire.Saved).Step != 2 {
		t.Error("the second attempt is not reported")
	}
}

// A complete file is withdrawn if the other replica could not write its own, and in no other case.
func TestFileWithoutSecondIsWithdrawn(t *testing.T) {
	for _, fails := range [][2]bool{{false, false}, {false, true}, {true, false}, {true, true}} {
		p := saving(t)
		sides := []*side{p.primary, p.backup}
		for i, s := range sides {
			if fails[i] {
				p.save(s, 0, errors.New("no space left on device"))
			} else {
				p.save(s, 7, nil)
			}
		}
		for i, s := range sides {
			var want []uint64
			if !fails[i] && fails[1-i] {
				want = []uint64{2}
			}
			if !slices.Equal(s.removed, want) {
				t.Errorf("failed writes %v: %s withdraws the files of steps %v, want %v", fails, s.cfg.Self.Node, s.removed, want)
			}
		}
	}
}

// The survivor of a failover reports a checkpoint once it has written it, before or after the decision.
func TestFailoverWhileSaving(t *testing.T) {
	for i := range 4 {
		p := saving(t)
		survivor, failed := p.primary, p.backup
		if i%2 == 1 {
			survivor, failed = failed, survivor
		}
		before := i < 2
		if before {
			p.save(survivor, 7, nil)
		}
		p.failOver(failed)
		p.learn(survivor)
		if p.settle(); !before {
			if survivor.last(wire.Saved).Kind != 0 {
				t.Errorf("case %d: the checkpoint is reported before it is written", i)
			}
			p.save(survivor, 7, nil)
		}
		if h := survivor.last(wire.Saved); h.Step != 2 || h.Epoch != p.led.Epochs[0] {
			t.Errorf("case %d: the survivor reports %+v", i, h)
		}
	}
}

// Both shards use the smaller of the two checkpoint buffers, so both wait for the disk.
func TestSmallerBuffer(t *testing.T) {
	for small := range 2 {
		p := newPair(t, func(i int, c *Config) {
			if c.Shard.CutEvery, c.Shard.Batch = 2, 1; i == small {
				c.Shard.Buffer = func() int64 { return 0 }
			}
		})
		for step := range uint64(3) {
			p.push(p.primary, step)
		}
		p.at(p.primary, 2)
		p.at(p.backup, 2)
		p.save(p.primary, 0, nil)
		p.save(p.backup, 0, nil)
		p.at(p.primary, 3)
		p.at(p.backup, 3)
	}
}

// The replicas load their files at different speeds and retry together. They start when both have finished.
func TestLoad(t *testing.T) {
	p := newPair(t, func(_ int, c *Config) { c.Shard.First = true })
	p.settle()
	var file []snapshot.Section
	for c := range 2 {
		file = append(file, snapshot.Section{Name: "params", Range: p.primary.cfg.Shard.Layout.Chunk(c), F32: make([]float32, chunkLen)})
	}
	load := func(s *side, outs func(ledger.CheckpointID) []shard.Out) {
		p.do(s, outs(p.takeDisk(s)))
		p.wait(600 * time.Millisecond)
	}
	loaded := func(s *side) {
		load(s, func(id ledger.CheckpointID) []shard.Out { return s.CheckpointLoaded(id, file, p.clock(s)) })
	}
	loaded(p.primary)
	load(p.backup, func(id ledger.CheckpointID) []shard.Out {
		return p.backup.CheckpointNotLoaded(id, false, errors.New("the disk is away"), p.now)
	})
	if h := p.primary.last(wire.Report); h.Code != wire.ErrBusy || h.Text != "server ps-2: the disk is away" {
		t.Errorf("the primary reports %v: %s", h.Code, h.Text)
	}
	p.wait(time.Second)
	loaded(p.backup)
	p.push(p.primary, 0)
	p.at(p.primary, 0)
	loaded(p.primary)
	p.push(p.primary, 0)
	p.at(p.backup, 1)
}

// A reader may ask before the first tick has told both shards which progress of their load to report.
func TestLoadProgressBeforeTheFirstTick(t *testing.T) {
	p := newPair(t, func(_ int, c *Config) { c.Shard.First = true })
	p.settle()
	part := snapshot.Section{Name: "params", Range: p.primary.cfg.Shard.Layout.Chunk(0), F32: make([]float32, chunkLen)}
	p.primary.CheckpointRead(p.takeDisk(p.primary), []snapshot.Section{part})
	if h := p.ask(p.primary, 0, wire.Lookup, wire.Found, 0).H; h.Code != wire.ErrBusy {
		t.Errorf("the loading shard answers with %v", h.Code)
	}
}
