package client

import (
	"context"
	"errors"
	"fmt"

	"tributary/comm/wire"
	"tributary/internal/base/role"
	"tributary/job/plan"
	"tributary/optim"
)

// Errors of [Reader.Follow].
var (
	// ErrNoShadow means that the job has no shadow model, the only model that can be read consistently while it runs.
	ErrNoShadow = errors.New("it has no shadow: make the job with optimizer.shadow, such as {reference: true, rate: 1, every: 100}")
	// ErrTooFast means that the shadow model kept changing before it could be read completely.
	ErrTooFast = errors.New("its shadow moves faster than it can be read: make the job with a larger optimizer.shadow.every")
)

// Follow implements [tributary/client.Reader.Follow].
func (r Reader) Follow(ctx context.Context, p *plan.Pipeline, have *Snapshot) (newest *Snapshot, final bool, err error) {
	shadow := p.Rule.Spec().Shadow
	if shadow == nil {
		return nil, false, fmt.Errorf("follow job %q: %w", p.Spec.Name, ErrNoShadow)
	}
	if have != nil && have.Submission != 0 && uint64(have.Submission) != p.Submission {
		have = nil
	}
	f := newFetcher(r.Data, r.Control, p, role.Slots+optim.Point(shadow.Slot), r.name())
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

// following is a fetcher's state while it reads a shadow model that may change during the read.
type following struct {
	shadow  *optim.Shadowing
	had     *Snapshot
	since   uint64 // the shadow version of the chunks received so far
	moves   int    // number of restarts because the shadow changed
	behind  int    // outdated chunks received since the last restart
	running bool   // the job was seen running
}

// maxMoves is the number of times that Follow restarts its read before it returns ErrTooFast.
const maxMoves = 200

// follow reports whether to store chunk m, which it does if m belongs to the latest shadow version seen so far. If m
// has a newer version, all other chunks are read again.
func (f *fetcher) follow(m *wire.Message) bool {
	x := f.follows
	switch since := x.shadow.Since(m.Step); {
	case f.params.Len() == 0 && x.had != nil && x.had.Timeline == m.Timeline && x.had.Step*f.pipe.Phases == since:
		f.left = 0
		return false
	case since > x.since || f.left == len(f.got):
		clear(f.got)
		x.since, x.moves, x.behind, f.left = since, x.moves+1, 0, len(f.got)
	case since < x.since:
		// The chunk's shard is about to apply the step. If that takes long, the timeout requests the chunk again.
		if x.behind++; x.behind <= 4*len(f.got) {
			f.request(int(m.Chunk), 0)
		}
		return false
	}
	return true
}
