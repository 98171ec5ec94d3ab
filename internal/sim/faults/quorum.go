package faults

import (
	"cmp"

	"tributary/internal/base/rng"
	"tributary/internal/client"
	"tributary/internal/core/ledger"
	"tributary/job"
	"tributary/shard"
)

// repeatsFailedRounds reports whether clients that have no update can make a round fail.
func (p *Plan) repeatsFailedRounds() bool {
	return p.Secure || p.Clients > 0 && p.Waits.Quorum > 0 && !p.isPrivate()
}

// failsAttempt reports whether a client has no update in an attempt at a round. Only the first two attempts have such
// failures, so that the job can finish.
func (p *Plan) failsAttempt(client int, step, try uint64) bool {
	return p.repeatsFailedRounds() && try < 2 &&
		rng.New(p.Seed, "failure").With(uint64(client)).With(step).Float64(try) < p.Nulls
}

// dropUpdate empties the contribution c, as a client does whose training has failed.
func dropUpdate(c *client.Contribution) {
	c.Null, c.Grad, c.Extra, c.Examples, c.Loss = true, nil, nil, 0, 0
}

// tryOf returns the number of aborted attempts before round r, which may be nil.
func tryOf(r *ledger.Round) uint64 {
	if r == nil {
		return 0
	}
	return r.Try
}

// hasQuorum checks the contributions with which a shard commits a chunk in round r. Empty ones must neither fill the
// quorum, nor take the place of a client that is still training.
func (a *audit) hasQuorum(r *ledger.Round, in []shard.Input) {
	p := &a.w.plan
	if r == nil || r.Private || p.OnLoss == job.Shrink { // With Shrink, the quorum shrinks too.
		return
	}
	updates := 0
	for _, x := range in {
		if x.CRC != 0 { // An empty contribution has no payload.
			updates++
		}
	}
	want := min(p.Waits.Quorum, len(r.Clients))
	if !p.Waits.Impatient() && p.MinAvailable == 0 { // No client is lost or too late.
		want = min(cmp.Or(r.Enough, p.Ranks), len(r.Clients)-(len(in)-updates))
	}
	if updates < want {
		a.w.fail("round %d commits with %d of the %d updates that it needs", r.Step+1, updates, want)
	}
}
