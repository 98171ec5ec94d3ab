package shard

import (
	"slices"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/snapshot"
)

// TestFirstCheckpoint: a job that begins with a checkpoint takes what is in it. Slots that
// it lacks begin as the rule says, also where that is at the parameters. Who asks for them
// before they are read gets them then.
func TestFirstCheckpoint(t *testing.T) {
	for _, rule := range []string{"adamw", "schedule_free_sgd"} {
		cfg := sgdJob(t, 1, 4)
		cfg.Rule, cfg.First, cfg.Shards, cfg.Epoch, cfg.Chunks = newRule(t, rule, nil), true, 1, 3, cfg.Layout.Shards(1)[0]
		all := cfg.Layout.Chunk(0)
		all.Hi = cfg.Layout.P
		params, given := make([]float32, all.Len()), make([]float32, all.Len())
		for i := range params {
			params[i], given[i] = float32(i)+0.5, float32(-i)
		}
		s := New(cfg)
		s.hear(ledger.Decision{N: 1, Kind: ledger.View, View: 1, Ranks: members(1)}, 0)
		outs := s.hear(ledger.Decision{N: 2, Kind: ledger.Begin, Timeline: 1, Epochs: []uint64{3}}, 0)
		if !slices.ContainsFunc(outs, func(o Out) bool { return o.Kind == LoadCheckpoint && o.Cut == ledger.CheckpointID{} }) {
			t.Fatalf("%s: it does not load the first checkpoint", rule)
		}
		ask := wire.Header{Kind: wire.Pull, Job: testJob, Worker: "w0", Timeline: 1, Epoch: 3}
		if outs := s.Handle(wire.NewMessage(ask, nil, nil), 0); len(outs) > 0 {
			t.Errorf("%s: a pull is answered before there are parameters: %+v", rule, outs[0].H)
		}
		parts := []snapshot.Section{{Name: "params", Range: all, F32: params}}
		first := s.spec.Slots[0]
		if rule == "adamw" { // the first slot comes with it, the second does not
			parts = slices.Insert(parts, 0, snapshot.Section{Name: "slot/" + first.Name, Range: all, F32: given})
		}
		outs = s.CheckpointLoaded(ledger.CheckpointID{}, parts, 0)
		if !slices.ContainsFunc(outs, func(o Out) bool { return o.Kind == ToWorker && o.H.Kind == wire.Params && o.H.Step == 0 }) {
			t.Errorf("%s: the early pull is not answered: %+v", rule, outs)
		}
		if got := s.parameters(0); !slices.Equal(got, params) {
			t.Errorf("%s: begins at %v", rule, got)
		}
		for i, sl := range s.spec.Slots {
			if !sl.Elements() {
				continue
			}
			for ti := range s.cfg.Layout.Tensors {
				x := &s.cfg.Layout.Tensors[ti]
				want := make([]float32, x.Len)
				switch {
				case i == 0 && rule == "adamw":
					want = given[x.Offset : x.Offset+x.Len]
				case sl.FromParams:
					want = params[x.Offset : x.Offset+x.Len]
				}
				if got := s.slotVector(i)[x.Offset : x.Offset+x.Len]; !x.Buffer && !slices.Equal(got, want) {
					t.Errorf("%s: slot %s of %s is %v, want %v", rule, sl.Name, x.Name, got, want)
				}
			}
		}
		// What lacks parameters is damaged.
		s.hear(ledger.Decision{N: 3, Kind: ledger.Begin, Timeline: 2, Epochs: []uint64{3}}, 0)
		outs = s.CheckpointLoaded(ledger.CheckpointID{}, parts[:0], 0)
		if !slices.ContainsFunc(outs, func(o Out) bool { return o.Kind == ToCoord && o.H.Code == wire.ErrGone }) {
			t.Errorf("%s: it begins without parameters", rule)
		}
		// Memory that has been used is cleared for the slots that a checkpoint lacks.
		if rule == "adamw" {
			s.CheckpointLoaded(ledger.CheckpointID{}, parts, 0)
			s.hear(ledger.Decision{N: 4, Kind: ledger.Begin, Timeline: 3, Epochs: []uint64{3}}, 0)
			s.CheckpointLoaded(ledger.CheckpointID{}, parts[1:], 0)
			if got := s.slotVector(0)[1]; got != 0 {
				t.Errorf("slot %s keeps the value %v of an earlier timeline", first.Name, got)
			}
		}
	}
}
