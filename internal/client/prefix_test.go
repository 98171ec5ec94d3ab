package client

import (
	"errors"
	"slices"
	"testing"

	"tributary/comm/wire"
	"tributary/job/plan"
	"tributary/layout"
	"tributary/optim"
)

// computing returns a worker that has taken step 0 of rank 0, and its contribution. The model has two tensors of 24
// values.
func computing(t *testing.T) (*script, Contribution) {
	t.Helper()
	x := newScript(t, func(p *plan.Worker) {
		p.Layout, _ = layout.New([]layout.Tensor{{Name: "a", Shape: []int{24}}, {Name: "b", Shape: []int{24}}}, 4)
		p.Prefixes, p.Window = true, 4
	}).member(0)
	for _, h := range x.said(wire.Where) {
		here := wire.Header{Kind: wire.Here, View: h.View, Rank: h.Rank, Seq: h.Seq}
		x.fromShard(int(h.Shard), here, nil)
	}
	x.give(0, all()...)
	x.take()
	return x, Contribution{Grad: make([]float32, 48), Examples: 3}
}

// sent returns the headers of the pushes that a call of the session has produced.
func (x *script) sent(outs []Out, err error) []wire.Header {
	x.t.Helper()
	if err != nil {
		x.t.Fatal(err)
	}
	x.out = append(x.out, outs...)
	return x.said(wire.Push)
}

func TestPrefixSendsFinalChunks(t *testing.T) {
	x, c := computing(t)
	for _, step := range []struct {
		n    int
		want []uint32
	}{{3, nil}, {10, []uint32{0, 1}}, {24, []uint32{2, 4, 5}}} { // chunk 3 is the last one of shard 0
		if got := chunksOf(x.sent(x.s.PushPrefix(c, step.n, x.now))); !slices.Equal(got, step.want) {
			t.Errorf("a prefix of %d values sends the chunks %v, want %v", step.n, got, step.want)
		}
	}
	c.Loss, c.Unused = 7, []int{1}
	rest := x.sent(x.s.Push(c, x.now))
	if got := chunksOf(rest); !slices.Equal(got, []uint32{3, 6, 7, 8, 9, 10, 11}) {
		t.Errorf("Push sends the chunks %v", got)
	}
	for _, h := range rest {
		if h.Loss != 7 || h.Examples != 3 || h.Unused != wire.Bitmap([]int{1}) {
			t.Errorf("header %+v", h)
		}
	}
}

func TestPrefixIsHandedOutAgain(t *testing.T) {
	x, c := computing(t)
	x.sent(x.s.PushPrefix(c, 24, x.now))
	if w := x.take(); w.Step != 0 || !slices.Equal(w.Ranks, []int{0}) {
		t.Fatalf("work %+v, want step 0 of rank 0 again", w)
	}
	if got := x.sent(x.s.Push(c, x.now)); len(got) != 12 {
		t.Errorf("%d chunks, want all 12", len(got))
	}
}

func TestChangedPrefixHaltsTheJob(t *testing.T) {
	for name, change := range map[string]func(*Contribution){
		"null":     func(c *Contribution) { c.Null = true },
		"slice":    func(c *Contribution) { c.Grad = slices.Clone(c.Grad) },
		"examples": func(c *Contribution) { c.Examples = 4 },
		"rates":    func(c *Contribution) { c.Rates = []float64{1} },
		"state":    func(c *Contribution) { c.State = []byte("x") },
		"unused":   func(c *Contribution) { c.Unused = []int{0} },
	} {
		x, c := computing(t)
		x.sent(x.s.PushPrefix(c, 24, x.now))
		change(&c)
		outs, err := x.s.Push(c, x.now)
		if !errors.Is(err, ErrPrefixChanged) || len(outs) != 1 || outs[0].H.Kind != wire.Bad {
			t.Errorf("%s: error %v and %d messages, want ErrPrefixChanged and a report", name, err, len(outs))
		}
	}
}

func TestOverridesTravelWithEveryChunk(t *testing.T) {
	x, c := computing(t)
	sgd, err := optim.New[float32]("sgd", nil)
	if err != nil {
		t.Fatal(err)
	}
	x.s.plan.Rule = sgd.Spec()
	c.Overrides = []optim.Override{{Name: "eps"}}
	if _, err := x.s.Push(c, x.now); !errors.Is(err, wire.ErrBadShape) {
		t.Errorf("an override of eps gives %v, want a refusal", err)
	}
	c.Overrides = []optim.Override{{Name: optim.OverrideWeightDecay, Value: 0.5}}
	x.s.plan.Clients = 3
	if err := x.s.validator.checkDirectives(&c); err == nil {
		t.Error("a federated client may push an override")
	}
	x.s.plan.Clients = 0
	outs, err := x.s.PushPrefix(c, 24, x.now)
	outs = slices.DeleteFunc(outs, func(out Out) bool { return out.H.Kind != wire.Push })
	if err != nil || len(outs) == 0 {
		t.Fatalf("%d pushes, and the error %v", len(outs), err)
	}
	for _, out := range outs {
		// Servers of earlier releases refuse this push only because its list has a negative number.
		if out.H.Rates != wire.RatesOf([]float64{-1, 0, 0.5}) {
			t.Errorf("chunk %d has the rates %q", out.H.Chunk, out.H.Rates)
		}
	}
	c.Overrides = nil
	if _, err := x.s.Push(c, x.now); !errors.Is(err, ErrPrefixChanged) {
		t.Errorf("a push without the overrides of its prefix gives %v", err)
	}
}

// After a takeover, a step can commit with the chunks of the rank's previous worker. The application's push is then
// refused, so it must load the rank's state for the next step.
func TestCommitDuringPrefixReloadsRank(t *testing.T) {
	for _, completed := range []bool{false, true} {
		x, c := computing(t)
		x.sent(x.s.PushPrefix(c, 24, x.now))
		if completed {
			x.sent(x.s.Push(c, x.now))
		}
		x.give(1, all()...)
		if w := x.take(); w.Step != 1 || slices.Contains(w.Gained, 0) == completed {
			t.Errorf("push completed: %v; step %d has the gained ranks %v", completed, w.Step, w.Gained)
		}
	}
}
