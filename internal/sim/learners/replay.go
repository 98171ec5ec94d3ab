package learners

import (
	"fmt"
	"slices"

	"tributary/internal/core/ledger"
	"tributary/job/plan"
)

// Replay recomputes the model of a DiLoCo run from the coordinator's recorded decisions alone. It keeps every version
// of the parameters, so it suits only small models.
type Replay struct {
	pipe  *plan.Pipeline
	first []float32
	inner func() Inner

	outer    *Outer
	rounds   map[uint64][][]Update // by timeline, the updates that each round counted, from round 0 on
	shared   map[version][]float32
	journals map[uint64][]ledger.Action // what each learner process did, by its first incarnation (its ID)
	runs     map[uint64]*replayed
}

// Inner runs one inner optimizer step on x, with the next batch of each data stream. The function keeps the optimizer's
// state between calls.
type Inner func(x []float32, streams ledger.Streams)

type version struct {
	timeline uint64
	fragment int
	number   uint64
}

type replayed struct {
	*Replica
	inner   Inner
	done    int // the number of the journal's actions that have been replayed
	steps   uint64
	streams ledger.Streams
	sent    map[version][]float32
}

// NewReplay returns a replay of the job p. The argument first holds the initial parameters. The replay calls inner to
// create the inner optimizer of each learner process.
func NewReplay(p *plan.Pipeline, first []float32, inner func() Inner) *Replay {
	return &Replay{pipe: p, first: first, inner: inner, rounds: map[uint64][][]Update{}, shared: map[version][]float32{},
		journals: map[uint64][]ledger.Action{}, runs: map[uint64]*replayed{}}
}

// Follow replays the next decisions of the run. Each update carries its learner's [ledger.Journal], the list of what
// the learner did. A journal that was too long for one update continues in a later decision, which ds must include.
func (r *Replay) Follow(ds ...*ledger.Decision) error {
	for _, d := range ds {
		for i, u := range d.Updates {
			run := d.Member(i).Incarnation
			list, known := r.journals[run]
			if parent := r.journals[u.Parent]; !known {
				list = slices.Clone(parent[:min(u.First, uint64(len(parent)))])
			}
			if u.First > uint64(len(list)) {
				return fmt.Errorf("decision %d: the journal of %s has a gap before action %d", d.N, d.Member(i).Worker, u.First)
			}
			r.journals[run] = append(list, u.Actions[min(len(list)-int(u.First), len(u.Actions)):]...)
		}
	}
	for _, d := range ds {
		var err error
		switch d.Kind {
		case ledger.Begin:
			err = r.begin(d)
		case ledger.Close:
			err = r.close(d)
		}
		if err != nil {
			return fmt.Errorf("decision %d: %w", d.N, err)
		}
	}
	return nil
}

// At returns the state of the outer optimizer at the checkpoint id.
func (r *Replay) At(id ledger.CheckpointID) (*Outer, error) {
	rounds := r.rounds[id.Timeline]
	if uint64(len(rounds)) < id.Step {
		return nil, fmt.Errorf("%d of %d rounds have closed", len(rounds), id.Step)
	}
	o, err := NewOuter(r.pipe, r.first)
	for t := uint64(0); t < id.Step && err == nil; t++ {
		err = o.Commit(t, rounds[t])
	}
	return o, err
}

func (r *Replay) begin(d *ledger.Decision) (err error) {
	if r.outer, err = r.At(ledger.CheckpointID{Timeline: d.CutTimeline, Step: d.Step}); err != nil {
		return err
	}
	r.rounds[d.Timeline] = slices.Clone(r.rounds[d.CutTimeline][:d.Step])
	for q := range r.pipe.Closing.Fragments {
		r.shared[version{d.Timeline, q, r.pipe.VersionAt(q, d.Step)}] = slices.Clone(r.outer.Shared)
	}
	return nil
}

func (r *Replay) close(d *ledger.Decision) error {
	v := version{d.Timeline, r.pipe.FragmentOf(d.Step), d.Step / r.pipe.Phases}
	var updates []Update
	for i, u := range d.Updates {
		grad := r.update(d.Member(i).Incarnation, v)
		if grad == nil {
			return fmt.Errorf("round %d counts an update that %s did not make for it", d.Step, d.Member(i).Worker)
		}
		updates = append(updates, Update{grad, u.Steps, u.Tokens})
	}
	r.rounds[d.Timeline] = append(r.rounds[d.Timeline], updates)
	err := r.outer.Commit(d.Step, updates)
	v.number++
	r.shared[v] = slices.Clone(r.outer.Shared)
	return err
}

// update recomputes the update that the learner process with the ID run sent for a fragment's version (the argument
// want). It replays the process's journal as far as needed, and returns nil if the journal has no such update.
func (r *Replay) update(run uint64, want version) []float32 {
	x := r.runs[run]
	if x == nil {
		x = &replayed{Replica: NewReplica(&r.pipe.Terms), inner: r.inner(), sent: map[version][]float32{}}
		r.runs[run] = x
	}
	for ; x.sent[want] == nil && x.done < len(r.journals[run]); x.done++ {
		a := r.journals[run][x.done]
		for ; x.steps < a.At; x.steps++ {
			x.inner(x.X, x.streams)
			x.streams = x.streams.After(1)
		}
		v := version{a.Timeline, a.Fragment, a.Version}
		switch shared := r.shared[v]; {
		case a.Do == ledger.Read:
			x.streams = a.Streams
		case shared == nil:
			return nil
		case a.Do == ledger.Load:
			x.Load(a.Fragment, shared)
		case a.Do == ledger.Merge:
			x.Merge(a.Fragment, shared)
		case a.Do == ledger.Send:
			if grad := x.Send(a.Version*r.pipe.Phases+uint64(a.Fragment), a.Run, shared); a.Run == run {
				x.sent[v] = grad
			}
		}
	}
	return x.sent[want]
}
