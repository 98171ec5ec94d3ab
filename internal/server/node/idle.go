package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
	"tributary/internal/server/host"
	"tributary/internal/server/store"
)

// A finished job is idle: each of its components is only a subscription and a goroutine that waits for it, with no open
// files and no model in memory. A request for decisions from a worker or reader reactivates the coordinator. A pull
// reactivates a shard, which serves the model of the last checkpoint under its old fencing token. If the job is
// resumed, all shards restart.

// restAfter is how long after its last request a component of an ended job becomes idle. Tests lower it.
var restAfter = 10 * time.Second

var (
	// errRest stops a shard or coordinator of a finished job that no longer receives requests.
	errRest = errors.New("the finished job is idle")
	// errUnread stops a shard that cannot load the model of a finished job. A new timeline then looks for a copy.
	errUnread = errors.New("the model of the finished job cannot be read")
)

// called waits for a message on subject for which wants returns true, and returns its sender. It returns "" if wake
// fires first. The message itself is dropped, because all senders retry.
func called(ctx context.Context, conn comm.Conn, subject string, wants func(*wire.Message) bool, wake <-chan struct{}) (from string, err error) {
	who := make(chan string, 1)
	sub, err := conn.Subscribe(subject, func(subject string, m *wire.Message) {
		if comm.Allowed(subject, &m.Header) == nil && wants(m) {
			select {
			case who <- comm.Sender(subject):
			default:
			}
		}
		m.Release()
	})
	if err != nil {
		return "", err
	}
	defer sub.Unsubscribe()
	select {
	case from = <-who:
	case <-wake:
	case <-ctx.Done():
	}
	return from, ctx.Err()
}

// asksCoordinator reports whether m is a request that reactivates an idle coordinator. Heartbeats of workers that stay
// connected do not.
func asksCoordinator(m *wire.Message) bool {
	return m.Kind == wire.Join || m.Kind == wire.AskNews || m.Kind == wire.Ready
}

// reads reports whether m is a request that reactivates an idle shard.
func reads(m *wire.Message) bool {
	switch m.Kind {
	case wire.Pull, wire.Lookup, wire.Scan, wire.AskDelta, wire.AskState, wire.AskStatePiece:
		return true
	}
	return false
}

// past returns the ledger state of a job that has finished and is not halted, and nil for any other job.
func past(s *store.Decided) *ledger.State {
	if led := s.Sum(); led.Finished && !led.Halted {
		return led
	}
	return nil
}

// serveShard runs the replica that a describes. Once the job has finished, it unloads the shard while it is idle and
// reloads it when a pull arrives.
func (r *jobRun) serveShard(ctx context.Context, h *hostDriver, a assignment) (err error) {
	k := a.id
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.totals, k)
	}()
	asks := func(m *wire.Message) bool {
		if m.Kind == wire.AskAddress { // readers wait for the address before they pull
			h.tellAddress(k, a.first, m)
		}
		return reads(m)
	}
	for ; ; a.past = true {
		if a.past {
			if _, err := called(ctx, r.node.opts.Data, comm.ShardAll(r.rec.Name, k), asks, nil); err != nil {
				return err
			}
		}
		if a.from, err = r.runShard(ctx, h, a); !errors.Is(err, errRest) {
			return err
		}
	}
}

// coordinate runs the job's coordinator. Once the job has finished, it unloads the coordinator while it is idle and
// restarts it when a request arrives.
func (r *jobRun) coordinate(ctx context.Context) error {
	for needed := false; ; {
		d := r.coordinator()
		from, err := r.decided(ctx)
		if errors.Is(err, ledger.ErrDecision) {
			d.candidate.Store(false) // the leader is unknown
			if err := d.unreadable(ctx, from, err); err != nil {
				return err
			}
			continue
		}
		if err == nil && !d.mayLead(ctx, from) {
			return errDeposed
		}
		if err == nil {
			err = r.convert(ctx, from)
		}
		if err != nil {
			return err
		}
		if !needed && past(from) != nil && !d.candidate.Load() {
			if err := d.rest(ctx, from); err != nil {
				return err
			}
			if _, err := called(ctx, r.node.opts.Control, comm.CoordAll(r.rec.Name), asksCoordinator, d.wake); err != nil {
				return err
			}
			d.rests.Store(false)
			needed = true
			continue
		}
		if err := d.Run(ctx, from); !errors.Is(err, errRest) {
			return err
		}
		r.coordinateWith(newCoordDriver(r, d.met))
		needed = false
	}
}

// rest makes the coordinator of a finished job idle. It keeps the job's final status and frees all other state.
func (d *coordDriver) rest(ctx context.Context, from *store.Decided) error {
	if err := d.begin(ctx, from); err != nil {
		return err
	}
	d.stand()
	d.met.SetStatus(d.c.Status(d.now()))
	d.met.Forget()
	d.c = nil
	d.rests.Store(true)
	return nil
}

// historySince returns the job's metrics and events after the mark since. For a finished, idle job it reads them from the
// store.
func (d *coordDriver) historySince(ctx context.Context, since watch.Mark) (watch.News, error) {
	if !d.rests.Load() {
		return d.met.News(since), nil
	}
	e, err := d.job.node.opts.Auth.Get(ctx, store.HistoryKey(d.job.rec.Name))
	if err != nil {
		return watch.News{}, fmt.Errorf("metrics and events of job %q: %w", d.job.rec.Name, err)
	}
	h, err := watch.DecodeHistory(e.Value)
	if err != nil {
		return watch.News{}, err
	}
	return h.Since(since, d.met.Source), nil
}

// noteRestLocked publishes to this node's shards whether a stopped or halted job is idle, and wakes them when it no
// longer is. Idle shards keep their memory.
func (d *hostDriver) noteRestLocked() {
	switch resting := d.h.Idle(); {
	case resting == d.resting.Swap(resting):
	case resting:
		d.woken = make(chan struct{})
	default:
		close(d.woken)
		d.woken = nil
	}
}

// untilAwake blocks while a stopped or halted job is idle. It returns false if ctx is done first.
func (d *hostDriver) untilAwake(ctx context.Context) bool {
	if !d.resting.Load() {
		return true
	}
	var woken chan struct{}
	if d.look(func(*host.Host) { woken = d.woken }); woken != nil {
		select {
		case <-woken:
		case <-ctx.Done():
		}
	}
	return ctx.Err() == nil
}
