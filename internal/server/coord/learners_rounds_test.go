package coord

import (
	"slices"
	"strings"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/core/round"
	"tributary/layout"
)

// twoLearners is a running job with two fragments, whose rounds wait 100 ms for stragglers once they have the quorum.
func twoLearners(t *testing.T, quorum int) *office {
	return running(t, func(c *Config) {
		c.Closing = round.Closing{Who: round.Decided, Fragments: 2}
		c.Phases = 2
		c.Patience = round.StragglerPolicy{Quorum: quorum, Grace: 100 * time.Millisecond}
		c.Layout, _ = layout.New([]layout.Tensor{{Name: "w", Shape: []int{32}}}, 8)
		c.Push = wire.F32
	})
}

// callRound lets a learner call the open round.
func (o *office) callRound(name string, pace protocol.Pace) {
	inc := o.c.workers.byName[name].inc
	h := wire.Header{Kind: wire.Call, Timeline: 1, Worker: name, Incarnation: inc, Run: inc, Step: o.c.led.Next + 1}
	o.hear(h, pace.Encode())
}

// offerUpdate lets shards report a learner's update of four inner steps.
func (o *office) offerUpdate(name string, step uint64, streams ledger.Streams, shards ...int) {
	offer := (&ledger.Offer{Update: ledger.Update{Steps: 4}, Streams: streams}).Encode()
	h := wire.Header{Kind: wire.Offered, Step: step, Worker: name, Run: o.c.workers.byName[name].inc}
	h.CRC = wire.Checksum(offer)
	for _, k := range shards {
		o.fromShard(k, h, offer)
	}
}

func TestRoundCountsUpdatesThatAllShardsHave(t *testing.T) {
	o := twoLearners(t, 2)
	o.callRound("a", protocol.Pace{Steps: 4, Step: 1})
	o.callRound("b", protocol.Pace{Steps: 4, Step: 1})
	if calls := o.said(ToAll, wire.Call); len(calls) != 1 || calls[0].Step != 1 {
		t.Errorf("the broadcast calls are %+v, want one for the first round", calls)
	}
	o.offerUpdate("b", 0, ledger.Streams{{1, 3}, {2, 5}}, 0, 1)
	o.offerUpdate("a", 0, ledger.Streams{{1, 4}}, 0, 0)
	o.offerUpdate("a", 1, nil, 1)
	for range 2 * longStep / time.Second {
		o.tick(time.Second)
		o.beat("a", "b")
		o.report(0, 0)
	}
	w := o.c.learners.waiting(o.now)
	if w == nil || w.Text != "a" || !strings.Contains(w.Hint, "has 1 updates and needs 2") {
		t.Fatalf("while shard 1 lacks the update of a, the job waits for %+v", w)
	}
	o.offerUpdate("a", 0, nil, 1)
	d := o.last()
	if d.Kind != ledger.Close || len(d.Ranks) != 2 || d.Ranks[0].Worker != "a" || d.Updates[1].Steps != 4 {
		t.Fatalf("the decision is %+v", d)
	}
	if want := []uint64{0, 4, 5, 0}; !slices.Equal(d.Positions, want) {
		t.Errorf("the streams are at %v, want %v", d.Positions, want)
	}
}

func TestStatusSaysWhyALearnerMissesRounds(t *testing.T) {
	for _, c := range []struct {
		step, upload float64
		dropped      uint64
		want         string
	}{
		{0.01, 30, 0, "use encoding int4"},
		{3, 0.01, 0, "an inner step takes 3 s"},
		{0.01, 0.01, 2, "its update was dropped: not finite"},
		{0.01, 0.01, 0, "check its loop"},
	} {
		o := twoLearners(t, 1)
		for step := range uint64(2) {
			o.callRound("a", protocol.Pace{Steps: 6, Counted: 6, Tokens: 60, Seconds: 2, Busy: 2, Step: 0.01})
			o.callRound("b", protocol.Pace{Steps: 2, Lost: 2, Step: c.step, Upload: c.upload})
			for k := range int(c.dropped) { // Both shards refuse the update, which counts once.
				o.fromShard(k, wire.Header{Kind: wire.Offered, Step: step, Worker: "b", Run: o.c.workers.byName["b"].inc,
					Code: wire.ErrNotFinite, Text: "not finite"}, nil)
			}
			o.offerUpdate("a", step, nil, 0, 1)
			o.tick(timeout / 4)
		}
		s := o.c.Status(o.now)
		if len(s.Learners) != 2 || s.Goodput != 0.75 {
			t.Fatalf("the learners are %+v, with the goodput %v", s.Learners, s.Goodput)
		}
		if a := s.Learners[0]; a.Missed != 0 || a.Why != "" || a.Tokens != 30 || a.Counted != 1 {
			t.Errorf("the punctual learner is %+v", a)
		}
		if b := s.Learners[1]; b.Missed != 2 || b.Dropped != c.dropped || !strings.Contains(b.Why, c.want) {
			t.Errorf("the late learner is %+v, want the reason %q", b, c.want)
		}
	}
}

// Updates outlive their learners, so a round may have more than the shards can stage or a decision can hold.
func TestRoundTakesOnlyTheUpdatesThatFit(t *testing.T) {
	for actions, want := range map[int]int{0: 4, 3000: 3} { // The job has four ranks, and 3,000 actions take 63 kB.
		o := twoLearners(t, 1)
		var offer ledger.Offer
		offer.Actions = slices.Repeat([]ledger.Action{{Do: ledger.Load}}, actions)
		payload := offer.Encode()
		for run := range uint64(5) {
			h := wire.Header{Kind: wire.Offered, Worker: "gone", Run: 10 + run, CRC: wire.Checksum(payload)}
			o.fromShard(0, h, payload)
			o.fromShard(1, h, payload)
		}
		o.callRound("a", protocol.Pace{Steps: 4})
		o.tick(timeout / 4)
		if d := o.last(); d.Kind != ledger.Close || len(d.Updates) != want {
			t.Errorf("journals of %d bytes: %v with %d updates, want %d", len(payload), d.Kind, len(d.Updates), want)
		}
	}
}
