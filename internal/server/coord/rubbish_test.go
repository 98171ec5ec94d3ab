package coord

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/core/round"
	"tributary/job"
)

// Decisions that no coordinator would make, if the store holds them, stop none with a panic.
func TestRubbish(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		cfg := Config{Terms: protocol.Terms{Job: "job", Ranks: 3, Shards: 1, Steps: 9, Closing: round.Closing{Who: round.Decided}}, Workers: 1, OnLoss: job.Reassign, WorkerTimeout: timeout,
			Patience: round.StragglerPolicy{Enough: 2, Late: rapid.Bool().Draw(t, "late"), MaxLag: 2}, Cohorts: round.Cohorts{Seed: 1, Clients: 9, Places: 3}}
		c := New(cfg, nil, 0, time.Hour)
		for n := range rapid.IntRange(1, 30).Draw(t, "decisions") {
			d := &ledger.Decision{N: c.led.N + 1, Timeline: 1, Step: uint64(rapid.IntRange(0, 3).Draw(t, "step")), View: uint64(n),
				Kind: rapid.SampledFrom([]ledger.Kind{ledger.Begin, ledger.View, ledger.Open, ledger.Open, ledger.Abort, ledger.Close, ledger.Close, ledger.Checkpoint, ledger.Stop, "other"}).Draw(t, "kind")}
			for range rapid.IntRange(0, 5).Draw(t, "ranks") {
				d.Ranks = append(d.Ranks, ledger.Member{Worker: rapid.SampledFrom([]string{"", "a"}).Draw(t, "worker"), Incarnation: 1})
			}
			if d.Kind == ledger.Open && len(d.Ranks) > 0 {
				d.Round = &ledger.Round{Step: d.Step, Clients: make([]int, rapid.IntRange(1, len(d.Ranks)).Draw(t, "places"))}
			}
			rec := &ledger.Record{State: c.led.State, Last: d}
			if n%4 == 3 { // ranks that the job does not have
				rec.Ranks, rec.Since = d.Ranks, make([]uint64, len(d.Ranks))
			}
			if rec, err := ledger.DecodeRecord(rec.Encode()); err != nil {
				continue
			} else if n%2 == 0 {
				c.Recalled(rec, uint64(n+1), time.Hour)
			} else {
				c = New(cfg, rec, uint64(n+1), time.Hour)
			}
			for rank := range 5 {
				h := wire.Header{Kind: wire.Staged, Job: "job", Timeline: c.led.Timeline, View: c.led.View, Epoch: 1, Rank: uint32(rank), Step: c.led.Next, Worker: "a", Incarnation: 1}
				c.Handle(wire.NewMessage(h, nil, nil), time.Hour)
			}
			c.Tick(time.Hour)
			c.Status(time.Hour)
		}
	})
}
