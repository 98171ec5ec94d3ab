package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/host"
	"tributary/comm"
	"tributary/comm/wire"
	"tributary/ledger"
	"tributary/watch"
)

// A finished job is at rest: each of its parts is a subscription and a goroutine that waits
// for it, without files or the memory of a model. Workers and readers that ask for decisions call the
// coordinator back. Readers call a shard back, which hands out the model of the last
// checkpoint under its old epoch, as if it had never been away. If the job goes on,
// all shards start anew.

// restAfter is how long after the last question a part of a job that has ended goes to rest. Tests
// have less time.
var restAfter = 10 * time.Second

var (
	// errRest ends a part of a finished job that nobody asks for anything.
	errRest = errors.New("nobody asks for the finished job")
	// errUnread ends a shard that cannot hand out the model: a new timeline looks for a copy.
	errUnread = errors.New("the model of the finished job cannot be read")
)

// called waits for a message that wants an answer, or for wake, and returns the sender. The
// message is lost: all that ask ask again.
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

// asksCoordinator reports whether a message calls a coordinator back. Heartbeats of workers
// that stay connected do not.
func asksCoordinator(m *wire.Message) bool {
	return m.Kind == wire.Join || m.Kind == wire.AskNews || m.Kind == wire.Ready
}

// past is what the decisions of a job amount to that has finished; nil for any other.
func past(s *admin.Decided) *ledger.State {
	if led := s.Sum(); led.Finished && !led.Halted {
		return led
	}
	return nil
}

// serveShard runs shard k whenever it is needed. With past the job has finished, as from says.
func (r *jobRun) serveShard(ctx context.Context, h *hostDriver, k int, from *ledger.State, past bool) (err error) {
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.totals, k)
	}()
	epoch := from.Epochs[k]
	asks := func(m *wire.Message) bool {
		if m.Kind == wire.AskAddress { // readers wait for that before they ask for the model
			h.tellAddress(k, epoch, m)
		}
		return m.Kind == wire.Pull
	}
	for ; ; past = true {
		if past {
			if _, err := called(ctx, r.node.opts.Data, comm.ShardAll(r.rec.Name, k), asks, nil); err != nil {
				return err
			}
		}
		if from, err = r.runShard(ctx, h, k, from, past); !errors.Is(err, errRest) {
			return err
		}
	}
}

// coordinate runs the job's coordinator whenever it is needed.
func (r *jobRun) coordinate(ctx context.Context) error {
	for needed := false; ; {
		d := r.coordinator()
		from, err := r.decided(ctx)
		if errors.Is(err, ledger.ErrDecision) {
			d.candidate.Store(false) // which one leads is not known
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

// rest keeps how the job stands, and nothing else.
func (d *coordDriver) rest(ctx context.Context, from *admin.Decided) error {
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

// news is what is new in the history of the job. That of a job at rest is where it was kept.
func (d *coordDriver) news(ctx context.Context, since watch.Mark) (watch.News, error) {
	if !d.rests.Load() {
		return d.met.News(since), nil
	}
	e, err := d.job.node.opts.Auth.Get(ctx, admin.HistoryKey(d.job.rec.Name))
	if err != nil {
		return watch.News{}, fmt.Errorf("curves and events of job %q: %w", d.job.rec.Name, err)
	}
	h, err := watch.DecodeHistory(e.Value)
	if err != nil {
		return watch.News{}, err
	}
	return h.Since(since, d.met.Source), nil
}

// noteRestLocked tells the shards here whether a stopped or halted job rests. They keep their memory meanwhile.
func (d *hostDriver) noteRestLocked() {
	switch resting := d.h.Resting(); {
	case resting == d.resting.Swap(resting):
	case resting:
		d.woken = make(chan struct{})
	default:
		close(d.woken)
		d.woken = nil
	}
}

// untilAwake waits while a stopped or halted job rests. It reports false if ctx ends first.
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
