package client

import (
	"context"
	"errors"
	"fmt"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/job/plan"
	"tributary/optim"
	"tributary/role"
)

// Errors of [Follow].
var (
	// ErrNoShadow: only a shadow stands still while its job runs.
	ErrNoShadow = errors.New("it has no shadow: make the job with optimizer.shadow, such as {reference: true, rate: 1, every: 100}")
	// ErrTooFast: the shadow moved again and again while it was read.
	ErrTooFast = errors.New("its shadow moves faster than it can be read: make the job with a larger optimizer.shadow.every")
)

// Follow reads the newest shadow of a job (optimizer.shadow), running or not, without joining
// it or holding it up. All of the snapshot is of one version: Step counts the updates up to the
// shadow's last move. have is what an earlier call returned, or nil; if it is still the newest,
// Follow returns it after reading one chunk. final reports whether the job has ended, so that
// no newer one will come.
func Follow(ctx context.Context, data, control comm.Conn, p *plan.Pipeline, have *Snapshot) (newest *Snapshot, final bool, err error) {
	shadow := p.Rule.Spec().Shadow
	if shadow == nil {
		return nil, false, fmt.Errorf("follow job %q: %w", p.Spec.Name, ErrNoShadow)
	}
	if have != nil && have.Submission != 0 && uint64(have.Submission) != p.Submission {
		have = nil
	}
	f := newFetcher(data, control, p, role.Slots+optim.Point(shadow.Slot), readerName())
	f.follows = &following{shadow: shadow, had: have}
	if newest, err = f.fetch(ctx); err != nil {
		return nil, false, err
	}
	if final = !f.follows.running; newest.Params == nil {
		return have, final, nil
	}
	newest.Step = f.follows.since / p.Phases
	return newest, final, nil
}

// following is what a fetcher knows of a shadow that may move while it is read.
type following struct {
	shadow  *optim.Shadowing
	had     *Snapshot
	since   uint64 // the version at which the chunks that are here moved
	moves   int    // that made it begin anew
	behind  int    // chunks of an older version that came since the last
	running bool   // the job was seen running
}

// maxMoves is how often a follower begins anew before it gives up.
const maxMoves = 200

// follow reports whether a chunk is of the newest shadow seen so far. If it is of a newer one,
// all others are read again.
func (f *fetcher) follow(m *wire.Message) bool {
	x := f.follows
	switch since := x.shadow.Since(m.Step); {
	case f.params == nil && x.had != nil && x.had.Timeline == m.Timeline && x.had.Step*f.pipe.Phases == since:
		f.left = 0
		return false
	case since > x.since || f.left == len(f.got):
		clear(f.got)
		x.since, x.moves, x.behind, f.left = since, x.moves+1, 0, len(f.got)
	case since < x.since:
		// Its shard is about to take the step. If that takes long, the chunk becomes overdue.
		if x.behind++; x.behind <= 4*len(f.got) {
			f.request(int(m.Chunk), 0)
		}
		return false
	}
	return true
}
