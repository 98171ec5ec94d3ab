package faults

import (
	"encoding/json"
	"errors"
	"fmt"

	"tributary/internal/base/rng"
	"tributary/internal/client"
	"tributary/internal/core/aggregate"
	"tributary/internal/core/protocol"
	"tributary/job"
	"tributary/job/plan"
	"tributary/layout"
)

// Embeddings is a flag bit of a seed that forces embedding tables. If the job's rule or aggregation does not allow
// tables, both are replaced. Every eighth seed acts as if this bit were set. Jobs with rounds get no tables.
const Embeddings = 1 << 49

// Tables describes the embedding tables of a schedule's job.
type Tables struct {
	Each    []job.Embedding // the tables t0, t1, …; empty if the job has none
	IDs     int             // number of different ids that ranks draw from
	Memory  job.Bytes       // the setting embedding_memory: 0, or so small that the tables may fill up and halt the job
	Initial int             // The tables start with rows for the first Initial ids.
	// Padded pads the model to 64 or more chunks, as in a real job with tables. That simulates ten times as slowly.
	Padded bool
}

// String formats the tables as JSON, because %v would print the pointer [job.Embedding.Admit], which varies by run.
func (t Tables) String() string {
	text, _ := json.Marshal(t) // The fields are plain data.
	return string(text)
}

func (p *Plan) hasTables() bool { return len(p.Tables.Each) > 0 }

// drawTables adds tables to half of the plans whose jobs can have them. A job with tables gets no shadow model.
func (p *Plan) drawTables(d *dice) {
	adapt := p.Seed&Embeddings != 0 || p.Seed%8 == 6
	if d.chance(0.5) && !adapt || p.Clients > 0 || p.Stride > 0 || p.DiLoCo.Fragments > 0 {
		return
	}
	t := Tables{IDs: d.pick(4, 60), Padded: d.chance(0.04)}
	for range d.pick(1, 2) {
		e := job.Embedding{Dim: d.pick(1, 5), Rule: []string{"adagrad", "adam_lazy", "ftrl", "sgd"}[d.pick(0, 3)],
			Hyper: map[string]any{"lr": 0.125}, Init: layout.Init{Kind: layout.Uniform, Scale: 0.5}}
		if d.chance(0.5) {
			e.Expire = uint64(d.pick(1, 4))
		}
		t.Each = append(t.Each, e)
	}
	if d.chance(0.2) && !t.Padded {
		t.Memory = job.Bytes(d.pick(1024, 5000))
	}
	if t.Memory == 0 && d.chance(0.6) { // Initial rows only without a memory limit: submitting too many would fail.
		t.Initial = d.pick(1, t.IDs)
	}
	if admit := float64(d.pick(1, 3)) / 4; d.chance(0.5) {
		t.Each[0].Admit = &admit
	}
	with := *p
	with.First = p.First || t.Initial > 0
	if with.Tables = t; adapt && !with.compiles() {
		with.allowTables()
	}
	if with.compiles() {
		*p = with
	}
}

// compiles reports whether the plan's job is valid and commits its steps as the plan says.
func (p *Plan) compiles() bool {
	pipe, err := plan.Compile(p.record())
	return err == nil && pipe.Closing == p.Closing
}

// allowTables replaces the rule, the aggregation and the policy for late gradients by ones that allow tables.
func (p *Plan) allowTables() {
	p.Rule, p.LR, p.Hyper, p.Aggregate = "adamw", 0.01, nil, aggregate.Config{}
	if p.Closing.Sums {
		p.Rule = "lamb"
	}
	p.Steps, p.CutEvery, p.Phases, p.EvalEvery, p.Sparse = p.Steps/p.Phases, p.CutEvery/p.Phases, 1, 0, false
	if p.Waits.Late == job.LateCounts {
		p.Waits.Late, p.Waits.MaxLag = job.LateDropped, 0
	}
}

func (t *Tables) addTo(s *job.Spec) {
	if len(t.Each) == 0 {
		return
	}
	s.Embeddings, s.EmbeddingMemory = map[string]job.Embedding{}, t.Memory
	for i, e := range t.Each {
		s.Embeddings[fmt.Sprint("t", i)] = e
	}
}

// id returns the i-th of the ids that ranks draw from. They are of both signs and of all magnitudes.
func (t *Tables) id(i int) int64 { return int64(rng.New(0, "ids").Uint64(uint64(i))) >> (i % 8 * 8) }

// tablesFull reports whether the job has halted because its tables are full. That ends the schedule.
func (w *world) tablesFull() bool {
	return w.plan.Tables.Memory > 0 && w.auth.led.Halted && protocol.Full(&w.auth.led)
}

// reading is the state of a worker's lookups of embedding rows for its current step.
type reading struct {
	lookups   []client.Lookup // for each rank of the work, one for each table
	pending   bool
	eval      bool // The pending lookup is for evaluation, and the one for training follows.
	abandoned bool // The lookup for training failed, so the session must refuse this work's pushes.
}

// lookUp requests the embedding rows that the worker's ranks need in this step. Sometimes it requests them twice: first
// as an evaluation would, then for training. After the training lookup, receiveRows starts the computation.
func (x *worker) lookUp() {
	w := x.w
	x.reading = reading{eval: w.chance(0.15)}
	for _, rank := range x.todo.Ranks {
		for _, t := range w.pipe.Tables() {
			k := rng.New(w.plan.Seed, "batch").With(uint64(rank)).With(x.todo.Step).WithString(t.Name)
			l := client.Lookup{Table: t.Name}
			for i := range uint64(k.IntN(0, 7)) { // Some ids repeat, and some batches are empty.
				l.IDs = append(l.IDs, w.plan.Tables.id(k.IntN(1+i, w.plan.Tables.IDs)))
			}
			x.reading.lookups = append(x.reading.lookups, l)
		}
	}
	x.askForRows()
}

func (x *worker) askForRows() {
	work := &x.todo
	if x.reading.eval {
		work = nil
	}
	outs, err := x.session.Lookup(work, x.reading.lookups, x.clock())
	if err != nil {
		x.w.fail("%s: %v", x.name, err)
		return
	}
	x.sendAll(outs)
	x.reading.pending = true
	x.receiveRows()
}

// receiveRows continues the worker's step once the pending lookup has ended. If the lookup was abandoned, the worker
// still computes on rows of zeros and tries to push, as the loop of a PyTorch script does.
func (x *worker) receiveRows() {
	r := &x.reading
	done, err := x.session.LookedUp()
	if !done {
		return
	}
	switch r.pending = false; {
	case err == nil:
		x.w.audit.lookedUp(x)
	case errors.Is(err, client.ErrNotMine):
		x.w.counts.Abandoned++
		r.abandoned = true
	case x.session.Err() == nil:
		x.w.fail("%s: lookup: %v", x.name, err)
		return
	}
	if r.eval {
		r.eval = false
		x.askForRows()
		return
	}
	x.computeLater()
}

// addRows adds gradients for the rows that a rank has read. They depend on the rows, so a wrong read alters the result.
func (x *worker) addRows(c *client.Contribution) {
	p, n := &x.w.plan, len(x.w.pipe.Tables())
	for i, l := range x.reading.lookups {
		if x.todo.Ranks[i/n] != c.Rank {
			continue
		}
		k := rng.New(p.Seed, "rows").With(uint64(c.Rank)).With(c.Step).With(uint64(i % n))
		if !p.Recompute {
			k = k.With(uint64(x.w.intn(1 << 30)))
		}
		g := client.EmbeddingGrad{Table: l.Table, IDs: l.IDs}
		for j, weight := range l.Rows {
			g.Grads = append(g.Grads, float32(k.Float64(uint64(j))-0.5)+float32(0.25*weight))
		}
		c.Embeddings = append(c.Embeddings, g)
	}
}
