package coord

import (
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/client"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/job"
	"tributary/job/plan"
	"tributary/layout"
	"tributary/shard"
)

// longHistory is a job by decision with many closed steps, and its coordinator.
func longHistory(tb testing.TB, closes int) (*plan.Pipeline, *Coordinator) {
	tb.Helper()
	s := job.Default()
	s.OnLoss, s.Steps, s.Shards, s.Ranks = job.Shrink, 1<<40, 1, 4
	p, err := plan.Compile(job.NewRecord(s, []layout.Tensor{{Name: "w", Shape: []int{300}}}))
	if err != nil {
		tb.Fatal(err)
	}
	ranks := []ledger.Member{{Worker: "a", Incarnation: 1}, {Worker: "b", Incarnation: 2}, {Worker: "a", Incarnation: 1}, {Worker: "b", Incarnation: 2}}
	ds := []*ledger.Decision{{Kind: ledger.View, View: 1, Ranks: ranks}, {Kind: ledger.Begin, Timeline: 1, Epochs: []uint64{7}}}
	for t := range closes {
		ds = append(ds, &ledger.Decision{Kind: ledger.Close, Timeline: 1, Step: uint64(t), Ranks: ranks, Nonce: 1 << 60})
	}
	for i, d := range ds {
		d.N = uint64(i + 1)
	}
	return p, New(ConfigOf(p.Plan()), ledger.Sum(ledger.State{Recent: 1}, ds), 1, time.Hour)
}

// ask has the coordinator answer a question for decisions.
func ask(c *Coordinator, h wire.Header, now time.Duration) *wire.Message {
	for _, o := range c.Handle(wire.NewMessage(h, nil, nil), now) {
		if o.H.Kind == wire.News && o.Kind != ToAll {
			return wire.NewMessage(o.H, o.Tail, nil)
		}
	}
	return nil
}

// Who comes late learns a long history from one answer, which is no longer than that of a short
// one.
func TestFollowsLongHistory(t *testing.T) {
	p, c := longHistory(t, 20_000)
	now, last := time.Hour, c.Ledger().N

	cfg := shard.ConfigOf(&p.Terms, &p.Update, 0)
	cfg.Epoch = 8 // the owner restarted
	sh := shard.New(cfg)
	outs := sh.Handle(wire.NewMessage(wire.Header{Kind: wire.News, Job: cfg.Job, Seq: last}, nil, nil), now)
	if len(outs) != 1 || outs[0].H.Kind != wire.AskNews {
		t.Fatalf("a shard says %+v", outs)
	}
	m := ask(c, outs[0].H, now)
	_, short := longHistory(t, 20)
	if brief := ask(short, outs[0].H, now); len(m.Tail) > len(brief.Tail)+50 {
		t.Errorf("%d bytes tell 20,000 closed steps, %d tell 20", len(m.Tail), len(brief.Tail))
	}
	if sh.Handle(m, now); sh.Ledger().N != last || sh.Ledger().Next != 20_000 {
		t.Errorf("the shard is at decision %d of %d, and step %d closes next", sh.Ledger().N, last, sh.Ledger().Next)
	}

	w := client.NewSession(client.SessionConfig{Job: cfg.Job, Worker: "late", Nonce: 1, Open: func([]byte) (*plan.Worker, error) { return p.Worker(), nil }})
	said := w.Handle(wire.NewMessage(wire.Header{Kind: wire.Welcome, Job: cfg.Job, Worker: "late", Seq: 1, Incarnation: 9, Known: last, Text: protocol.OwnVersions().String()}, nil, nil), now)
	if len(said) == 0 || said[0].H.Kind != wire.AskNews {
		t.Fatalf("a worker says %+v", said)
	}
	if w.Handle(ask(c, said[0].H, now), now); w.Ledger().N != last {
		t.Errorf("the worker is at decision %d of %d", w.Ledger().N, last)
	}
}
