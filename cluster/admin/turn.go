package admin

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"tributary/checkpoint"
	"tributary/cluster/authority"
	"tributary/comm/wire"
	"tributary/job"
	"tributary/job/plan"
)

// turnTTL is how long a process that sends first parameters may be silent before another
// goes on in its place. Over a slow link renewals wait behind the parameters, so each turn
// that a process loses doubles it, up to longestTurnTTL.
const (
	turnTTL        = 3 * time.Second
	longestTurnTTL = time.Minute
)

// turn is a process's right to send the first parameters of a job.
type turn struct {
	ctx context.Context // ends when the right is lost
	end func()
}

// turn takes the lease on a job's name. If another process has it, turn waits until that
// one is done or gone and returns nil: then the job may exist.
func (f *First) turn(ctx context.Context, a authority.Authority, name string) (*turn, error) {
	key := "first." + name
	lease, err := a.Lease(ctx, key, nil, cmp.Or(f.ttl, turnTTL))
	if err == nil {
		return hold(ctx, lease), nil
	}
	if !errors.Is(err, authority.ErrConflict) {
		return nil, fmt.Errorf("submit %q: %w", name, err)
	}
	for told := time.Now(); ; {
		if _, err := a.Get(ctx, key); errors.Is(err, authority.ErrNotFound) {
			return nil, nil
		} else if err != nil {
			return nil, fmt.Errorf("submit %q: %w", name, err)
		}
		if _, err := a.Get(ctx, JobKey(name)); err == nil {
			return nil, nil
		}
		if time.Since(told) >= tellEvery && f.Waiting != nil {
			told = time.Now()
			f.Waiting(fmt.Sprintf("waiting for another process, which sends the first parameters of job %q", name))
		}
		if !Pause(ctx, 100*time.Millisecond) {
			return nil, ctx.Err()
		}
	}
}

// lostTurn prepares the next turn. It returns when the link has carried what was under way:
// ordinary requests would give up before.
func (f *First) lostTurn(ctx context.Context, a authority.Authority, name string) {
	f.ttl = min(2*cmp.Or(f.ttl, turnTTL), longestTurnTTL)
	ctx, cancel := context.WithTimeout(ctx, f.wait())
	defer cancel()
	a.Get(ctx, JobKey(name)) // if it fails, the next request says why
}

// hold renews a lease until end is called, which releases it.
func hold(ctx context.Context, lease authority.Lease) *turn {
	held, lost := context.WithCancelCause(ctx)
	renewed := make(chan struct{})
	go func() {
		defer close(renewed)
		for Pause(held, turnTTL/4) {
			if err := lease.Renew(held); errors.Is(err, authority.ErrLeaseLost) {
				lost(err)
			}
		}
	}()
	return &turn{held, func() {
		lost(nil)
		<-renewed
		free, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		lease.Release(free) // else it expires by itself
	}}
}

// submit sends the parameters to where a job was placed, unless it exists meanwhile, and
// notes in its record which they are.
func (f *First) submit(ctx context.Context, a authority.Authority, placed *job.Record, pipe *plan.Pipeline) (*job.Record, error) {
	if _, err := Job(ctx, a, placed.Name); !errors.Is(err, ErrNoJob) {
		return placed, err // creating it finds out whether it is the same
	}
	digest, err := f.digest(pipe.Layout)
	if err != nil {
		return nil, fmt.Errorf("job %q: %w", placed.Name, err)
	}
	placed.Initial = digest
	err = f.send(ctx, placed, pipe)
	if errors.Is(err, errOlder) && len(f.Slots) == 0 {
		err = store(ctx, a, digest, io.NewSectionReader(f.Params, 0, 4*int64(pipe.Layout.P)))
	}
	if err != nil && context.Cause(ctx) != nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("submit %q: %w", placed.Name, err)
	}
	return placed, nil
}

// StoreInitial stores params, the whole vector, in the broker's store as what the job of a record
// begins with. It comes before [Submit].
//
// Deprecated: use [SubmitFrom], which brings any number of them to the servers' disks.
func StoreInitial(ctx context.Context, a authority.Authority, rec *job.Record, params []float32) error {
	if i := wire.FirstNonFinite(params); i >= 0 {
		return fmt.Errorf("job %q: initial parameter %d is %v: %w", rec.Name, i, params[i], wire.ErrNotFinite)
	}
	digest := checkpoint.Digest(params)
	if err := store(ctx, a, digest, bytes.NewReader(wire.Bytes32(params))); err != nil {
		return fmt.Errorf("job %q: %w", rec.Name, err)
	}
	rec.Initial = digest
	return nil
}

func store(ctx context.Context, a authority.Authority, digest string, params io.Reader) error {
	values, ok := a.(authority.Values)
	if !ok {
		return errors.New("this authority cannot store first parameters")
	}
	return values.PutValues(ctx, digest, params)
}
