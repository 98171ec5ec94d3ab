package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/job/plan"
)

// ErrNotPublished is wrapped by the error for a job whose parameters cannot be followed.
var ErrNotPublished = errors.New("does not publish its parameters")

// NotPublished returns that error for the named job, with the commands that enable publish.
func NotPublished(job string) error {
	return fmt.Errorf("job %q %w: run tributary stop %s, and then tributary resume %s --set publish=true", job, ErrNotPublished, job, job)
}

// Subscription connects a [Follower] to a cluster. It must be used by only one goroutine.
type Subscription struct {
	Patience time.Duration     // If it is not 0, an update fails after this time without a new chunk.
	Waiting  func(text string) // If it is set, it is called every few seconds with the progress of a long update.

	reader   Reader
	follower *Follower
	began    time.Time
	inbox    chan *wire.Message
	subs     []comm.Subscription
}

// Subscribe implements [tributary/client.Reader.Subscribe].
func (r Reader) Subscribe(p *plan.Pipeline) (*Subscription, error) {
	if !p.Publish {
		return nil, NotPublished(p.Job)
	}
	r.Name = r.name()
	s := &Subscription{reader: r, follower: NewFollower(p, r.Name, rand.Uint64()>>1), began: time.Now(), inbox: make(chan *wire.Message, 256+p.Shards)}
	for subject, conn := range map[string]comm.Conn{comm.WorkerSubject(p.Job, r.Name): r.Data, comm.DecisionsSubject(p.Job): r.Control} {
		sub, err := conn.Subscribe(subject, s.receive)
		if err != nil {
			s.Close()
			return nil, fmt.Errorf("follow job %q: %w", p.Job, err)
		}
		s.subs = append(s.subs, sub)
	}
	return s, nil
}

// receive queues a message. If the queue is full, because no update is running, it drops the oldest one.
func (s *Subscription) receive(_ string, m *wire.Message) {
	if m.Kind != wire.News && m.Kind != wire.Delta { // A worker may have the same name.
		m.Release()
		return
	}
	for {
		select {
		case s.inbox <- m:
			return
		default:
			s.dropOldest()
		}
	}
}

func (s *Subscription) dropOldest() {
	select {
	case m := <-s.inbox:
		m.Release()
	default:
	}
}

// Update implements [tributary/client.Subscription.Update]. Its error may be a [SlowLinkError].
func (s *Subscription) Update(ctx context.Context) (Published, error) {
	tick := time.NewTicker(again / 4)
	defer tick.Stop()
	f, now := s.follower, time.Since(s.began)
	for outs, told := f.Begin(now), now; ; {
		for i := range outs { // The follower repeats what cannot be sent.
			if o := &outs[i]; o.Shard < 0 {
				_ = s.reader.Control.Publish(comm.CoordSubject(o.H.Job, f.name), &o.H, nil)
			} else {
				_ = s.reader.Data.Publish(comm.ShardSubject(o.H.Job, o.Shard, f.name), &o.H, nil)
			}
		}
		select {
		case m := <-s.inbox:
			outs = f.Handle(m, time.Since(s.began))
		case <-tick.C:
			outs = f.Tick(time.Since(s.began))
		case <-ctx.Done():
			return Published{}, fmt.Errorf("follow job %q: %s: %w", f.pipe.Job, f.Waiting(), ctx.Err())
		}
		now = time.Since(s.began)
		if p, done, err := f.Result(now); done {
			return p, err
		}
		if s.Patience > 0 && now-f.update.advanced > s.Patience {
			return Published{}, fmt.Errorf("follow job %q: no progress for %v: %s", f.pipe.Job, s.Patience, f.Waiting())
		}
		if s.Waiting != nil && now-told > 2*slowAfter {
			told = now
			s.Waiting(fmt.Sprintf("following job %q: %s", f.pipe.Job, f.Waiting()))
		}
	}
}

// Close implements [tributary/client.Subscription.Close].
func (s *Subscription) Close() {
	for _, sub := range s.subs {
		_ = sub.Unsubscribe() // It fails only when the connection has ended.
	}
	for range len(s.inbox) {
		s.dropOldest()
	}
}
