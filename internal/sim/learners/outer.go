package learners

import (
	"slices"

	"tributary/comm/wire"
	"tributary/internal/core/aggregate"
	"tributary/internal/core/protocol"
	"tributary/job/plan"
	"tributary/layout"
	"tributary/optim"
)

// Outer is the outer optimizer of a DiLoCo job, in one process. It is the reference implementation for the job's
// shards, and its results are bitwise identical to theirs. It treats each fragment as a separate model.
type Outer struct {
	Params []float32
	Shared []float32 // Params as the learners receive them, after any lossy encoding

	pipe      *plan.Pipeline
	fragments []outerFragment
}

type outerFragment struct {
	agg  *aggregate.Runner[float32]
	rule *optim.Runner[float32]
}

// NewOuter returns the outer optimizer of the job p. The argument first holds the initial parameters.
func NewOuter(p *plan.Pipeline, first []float32) (*Outer, error) {
	o := &Outer{Params: slices.Clone(first), Shared: slices.Clone(first), pipe: p}
	for q := range p.Closing.Fragments {
		var tensors []layout.Tensor
		var w []float32
		for c, r := range p.ChunksOf(q) {
			w = append(w, first[r.Lo:r.Hi]...)
			for _, b := range p.Layout.Blocks(nil, c) {
				if t := p.Layout.Tensors[b.Tensor]; len(tensors) == 0 || tensors[len(tensors)-1].Name != t.Name {
					t.Shape = []int{0}
					tensors = append(tensors, t)
				}
				tensors[len(tensors)-1].Shape[0] += b.Len()
			}
		}
		l, err := layout.New(tensors, p.Layout.ChunkLen)
		if err != nil {
			return nil, err
		}
		o.fragments = append(o.fragments, outerFragment{aggregate.NewRunner(p.Agg, l, aggregate.RunnerOptions{Ranks: p.Ranks, Seed: p.Seed}), optim.NewRunner(p.Rule, l, w, optim.RunnerOptions{Seed: p.Seed})})
	}
	return o, nil
}

// Update is a learner's update as servers decode it.
type Update struct {
	Grad          []float32 // the chunks of the fragment, one after the other
	Steps, Tokens uint64
}

// Commit aggregates the learners' updates for round t and applies the outer optimizer to that round's fragment.
func (o *Outer) Commit(t uint64, updates []Update) error {
	p := o.pipe
	cs := make([]aggregate.Contribution[float32], len(updates))
	for i, u := range updates {
		cs[i].Meta, cs[i].G[optim.Grad] = aggregate.Meta{Rank: i, Examples: protocol.UpdateWeight(u.Tokens, u.Steps), Steps: u.Steps}, u.Grad
	}
	f := o.fragments[p.FragmentOf(t)]
	in, err := f.agg.Step(cs)
	if err != nil {
		return err
	}
	in.LR = p.LR(t/p.Phases + 1)
	f.rule.Step(in)
	w, scratch := f.rule.Params(), make([]float32, p.Layout.ChunkLen)
	for c, r := range p.ChunksOf(p.FragmentOf(t)) {
		params, shared := o.Params[r.Lo:r.Hi], o.Shared[r.Lo:r.Hi]
		if w = w[copy(params, w):]; p.Pull == wire.F32 {
			copy(shared, params)
		} else {
			p.AppendCommit(nil, c, t, params, shared, scratch)
		}
	}
	return nil
}

// Replica holds one learner's local copy of the parameters in a simulation, which uses no network protocol.
type Replica struct {
	X []float32

	terms *protocol.Terms
	sent  map[int][]float32 // by chunk, X when its pending update was sent, including the encoding's error
}

// NewReplica returns a replica of the job's model with all parameters set to 0.
func NewReplica(t *protocol.Terms) *Replica {
	return &Replica{make([]float32, t.Layout.P), t, map[int][]float32{}}
}

// Load overwrites a fragment of r.X with the same part of shared, the committed parameters of the whole model.
func (r *Replica) Load(fragment int, shared []float32) {
	for c, at := range r.terms.ChunksOf(fragment) {
		copy(r.X[at.Lo:at.Hi], shared[at.Lo:at.Hi])
		delete(r.sent, c)
	}
}

// Merge moves a fragment of r.X towards the same part of shared, the newly committed parameters of the whole model; see
// [protocol.Terms.Merge]. It then clears the fragment's entries in r.sent, because no update is pending any more.
func (r *Replica) Merge(fragment int, shared []float32) {
	for c, at := range r.terms.ChunksOf(fragment) {
		r.terms.Merge(c, r.X[at.Lo:at.Hi], shared[at.Lo:at.Hi], r.sent[c])
		delete(r.sent, c)
	}
}

// Send computes the learner's update for round t, as servers would decode it ([Update.Grad]), or nil if the update is
// not finite. The argument run identifies the learner's process and seeds the stochastic rounding.
func (r *Replica) Send(t, run uint64, shared []float32) (grad []float32) {
	p := r.terms
	for c, at := range p.ChunksOf(p.FragmentOf(t)) {
		r.sent[c] = make([]float32, at.Len())
		tail, bad := p.EncodeUpdate(c, t, run, r.X[at.Lo:at.Hi], shared[at.Lo:at.Hi], r.sent[c])
		if bad >= 0 {
			return nil
		}
		grad = append(grad, make([]float32, at.Len())...)
		protocol.DecodePush(grad[len(grad)-at.Len():], p.Layout, c, p.Push, tail, 0)
	}
	return grad
}
