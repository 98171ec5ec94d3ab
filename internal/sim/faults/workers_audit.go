package faults

import (
	"errors"
	"slices"

	"tributary/comm/wire"
	"tributary/internal/client"
	"tributary/internal/core/round"
	"tributary/layout"
	"tributary/optim"
)

// taken checks the parameters that worker x has pulled for a step. They must be within the staleness bound and, if
// there is a fault-free run to compare with, bitwise equal to that run's.
func (a *audit) taken(x *worker, job *client.Work) {
	w, p := a.w, &a.w.plan
	if p.Closing.Who == round.Each {
		return
	}
	low := job.Step - min(uint64(p.Staleness), job.Step)
	if job.Version < low || job.Version > job.Step || p.Pinned && job.Version != low {
		w.fail("%s computes step %d on version %d, staleness %d", x.name, job.Step, job.Version, p.Staleness)
	}
	a.whole[job.Version] = wire.Checksum(wire.Bytes32(job.Params))
	if a.golden == nil {
		return
	}
	if a.golden.whole[job.Version] != a.whole[job.Version] {
		w.fail("%s got a version %d that differs from the undisturbed run's", x.name, job.Version)
	}
	if job.Prev != nil && a.golden.whole[job.Version-1] != wire.Checksum(wire.Bytes32(job.Prev)) {
		w.fail("%s got a version %d, before the one it computes on, that differs from the undisturbed run's", x.name, job.Version-1)
	}
}

// evaluated checks the result (params, err) of worker x's request for the evaluation parameters of version v. For some
// optimizers these differ from the training parameters. While the worker has a gradient to push, the request must
// succeed, unless v is older than the checkpoint from which the timeline began: that checkpoint lacks them.
func (a *audit) evaluated(x *worker, v uint64, params []float32, err error) {
	w := a.w
	if err != nil {
		if led := &w.auth.led; led.Timeline == x.begun.timeline && led.View == x.begun.view && v >= led.Base.Step {
			w.fail("%s could not evaluate version %d, on which it computes step %d: %v", x.name, v, x.todo.Step, err)
		}
		return
	}
	w.counts.Evaluated++
	if a.golden == nil || a.golden.cuts[v] == nil {
		return
	}
	want := a.golden.cuts[v].f32
	for i, t := range w.layout.Tensors {
		name := "slot/" + w.pipe.Rule.Spec().Eval
		if t.Buffer {
			name = "params"
		}
		if lo, hi := t.Offset, t.Offset+t.Len; wire.Checksum(wire.Bytes32(params[lo:hi])) != wire.Checksum(wire.Bytes32(want[name][lo:hi])) {
			w.fail("%s evaluates version %d at a tensor %q that differs from the undisturbed run's", x.name, v, w.layout.Tensors[i].Name)
		}
	}
}

// stateLoaded checks the saved application state that worker x receives when it takes over a rank or a client. The
// state may be gone if the rank has moved since, because another worker may have advanced it.
func (a *audit) stateLoaded(x *worker, rank int, state []byte, err error) {
	if since := a.w.auth.led.Since; errors.Is(err, wire.ErrGone) && rank < len(since) && since[rank] > x.begun.view {
		return
	}
	a.w.counts.StatesHanded++
	step := x.todo.Step
	if p := &a.w.plan; p.Clients > 0 || p.Skips() && p.Staleness == 0 {
		client := x.todo.Client(rank)
		if x.begun.timeline != a.w.auth.led.Timeline {
			return
		}
		if want := a.clients.before(client, step); want != string(state) {
			a.w.fail("%s got the state %q of client %d before step %d, %q was counted last", x.name, state, client, step, want)
		}
		return
	}
	if a.golden == nil {
		return
	}
	if want := a.golden.states[rankStep{rank, step}]; want != string(state) {
		a.w.fail("the state of rank %d at step %d is %q, in the undisturbed run %q", rank, step, state, want)
	}
}

// pushed records a contribution that a worker has computed, for later checks: its rank's state, its loss and, if
// recomputing it may give other bytes, the checksums of its chunks.
func (a *audit) pushed(by *worker, c *client.Contribution) {
	a.states[rankStep{c.Rank, c.Step + 1}] = string(c.State)
	if m, ok := by.session.Ledger().Member(c.Rank); ok && m.Worker == by.name {
		a.clients.pushed[clientOf{by.todo.Client(c.Rank), m}] = string(c.State)
	}
	a.losses[clientStep{by.todo.Client(c.Rank), by.begun.try, rankStep{c.Rank, c.Step}}] = said{c.Null, c.Loss}
	if a.w.plan.Closing.Who == round.Each {
		a.stops.grads[counted{by.begun.timeline, input{0, c.Step, c.Rank}}] = slices.Clone(c.Grad)
	}
	if a.w.plan.Exact() {
		return
	}
	crcs := make([]uint32, a.w.layout.Chunks())
	for i := range crcs {
		if tail := by.session.Encoded(c.Rank, c.Step, i); tail != nil {
			crcs[i] = wire.Checksum(tail)
		} else if !c.Null {
			crcs[i] = a.checksum(c, a.w.layout.Chunk(i))
		}
	}
	a.computed[c.Rank] = append(a.computed[c.Rank], computation{by.todo.Client(c.Rank), c.Step, crcs})
}

// checksum returns the checksum of one chunk of c as it is encoded for a push. It covers the gradient or, if c has
// none, the first vector in c.Extra.
func (a *audit) checksum(c *client.Contribution, chunk layout.Range) uint32 {
	x := c.Grad
	for role := optim.Role(0); x == nil; role++ {
		x = c.Extra[role]
	}
	x = x[chunk.Lo:chunk.Hi]
	if c.Runs != nil {
		var runs []wire.Run
		for _, r := range c.Runs {
			if lo, hi := max(r.Lo, chunk.Lo), min(r.Hi, chunk.Hi); lo < hi {
				runs = append(runs, wire.Run{Lo: lo - chunk.Lo, Hi: hi - chunk.Lo})
			}
		}
		tail, _ := wire.AppendRuns(nil, runs, x)
		return wire.Checksum(tail)
	}
	return wire.Checksum(wire.Bytes32(x))
}
