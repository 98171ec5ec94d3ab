package client_test

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/client"
	"tributary/optim"
)

// The sleeps of these tests are in virtual time.

var bundleOfTwo = []string{"ranks=2", "bundle=2", "steps=6", "rank_state=true", "timeouts.step=2s"}

// countingConn counts the chunks and the requests for state that a worker sends. The latter take a millisecond.
type countingConn struct {
	comm.Conn
	chunks, stateReads atomic.Int32
}

func (c *countingConn) Publish(subject string, h *wire.Header, payload []byte) error {
	if h.Kind == wire.Push && len(payload) > 0 {
		c.chunks.Add(1)
	}
	if h.Kind == wire.AskState {
		c.stateReads.Add(1)
		later := *h
		time.AfterFunc(time.Millisecond, func() { _ = c.Conn.Publish(subject, &later, nil) })
		return nil
	}
	return c.Conn.Publish(subject, h, payload)
}

// sitter is an application with its seat and its latest work.
type sitter struct {
	servedJob
	*client.Seat
	work client.Work
}

// twoSeats returns two applications that share a worker, have made step 0, and hold step 1.
func (j servedJob) twoSeats() (a, b *sitter, conn *countingConn) {
	conn = &countingConn{Conn: j.connect("machine")}
	w, err := client.Join(j.ctx, client.Options{Conn: conn, Job: "j", Worker: "machine"})
	j.check(err)
	j.Cleanup(func() { w.Close() })
	shared, err := client.Share(w, client.ShareOptions{Processes: 2, StartWith: 2})
	j.check(err)
	a, b = &sitter{servedJob: j}, &sitter{servedJob: j}
	var both sync.WaitGroup
	for i, s := range []*sitter{a, b} {
		s.Seat, err = shared.Seat(client.SeatOptions{Index: i})
		j.check(err)
		both.Go(func() {
			s.next()
			s.pushAll()
			s.next()
		})
	}
	both.Wait()
	return a, b, conn
}

// next pulls, and reports whether the job goes on.
func (s *sitter) next() bool {
	var err error
	if s.work, err = s.Pull(s.ctx); !errors.Is(err, client.ErrDone) {
		s.check(err)
	}
	return err == nil
}

// gradient returns a contribution of ones in the seat's buffer.
func (s *sitter) gradient(rank int) client.Contribution {
	grad := s.Buffer(rank, optim.Grad).Data
	copy(grad, slices.Repeat([]float32{1}, len(grad)))
	return client.Contribution{Rank: rank, Step: s.work.Step, Version: s.work.Version, Grad: grad, State: []byte("cursor")}
}

func (s *sitter) pushAll() {
	for _, rank := range s.work.Ranks {
		s.check(s.Push(s.ctx, s.gradient(rank)))
	}
}

func TestChunkLeavesOnceWhenAllSeatsHaveFinishedIt(t *testing.T) {
	serveJob(t, plainSteps, bundleOfTwo, func(j servedJob) {
		a, b, conn := j.twoSeats()
		first, second := a.gradient(0), b.gradient(1)
		sends := func(want int32, err error) {
			j.Helper()
			j.check(err)
			time.Sleep(time.Millisecond)
			if got := conn.chunks.Swap(0); got != want {
				j.Errorf("%d chunks were sent, want %d", got, want)
			}
		}
		sends(4, nil) // step 0
		sends(0, a.PushPrefix(j.ctx, first, 24))
		sends(1, b.PushPrefix(j.ctx, second, 8))
		sends(0, a.Push(j.ctx, first))
		sends(3, b.Push(j.ctx, second))
		b.next()
		b.pushAll()
		j.check(a.Flush(j.ctx)) // It must not wait for that push, which waits for a.
	})
}

func TestSeatsMergeTheirReads(t *testing.T) {
	serveJob(t, plainSteps, append(bundleOfTwo, "optimizer.hyper.momentum=0.5"), func(j servedJob) {
		a, b, conn := j.twoSeats()
		var both sync.WaitGroup
		for _, s := range []*sitter{a, b} {
			both.Go(func() {
				state, _ := s.LoadState(j.ctx, 0, 1)
				j.wantText(string(state), "cursor")
				momentum, _ := s.Slot(j.ctx, &s.work, 0)
				j.wantAll("the momentum", momentum, 1)
			})
		}
		both.Wait()
		if n := conn.stateReads.Load(); n != 1 {
			j.Errorf("the state was requested %d times, want once", n)
		}
	})
}

func TestLeadAtTheEnd(t *testing.T) {
	for _, leavesEarly := range []bool{false, true} {
		serveJob(t, plainSteps, append(bundleOfTwo, "steps=2"), func(j servedJob) {
			a, b, _ := j.twoSeats()
			a.pushAll()
			if leavesEarly {
				a.Close()
			}
			b.pushAll()
			b.next()
			if a.First(j.ctx) == leavesEarly {
				j.Errorf("the first seat leaves early: %v, and leads: %[1]v", leavesEarly)
			}
			a.Close()
			if b.First(j.ctx) != leavesEarly {
				j.Errorf("the first seat leaves early: %v, and the second leads: %v", leavesEarly, !leavesEarly)
			}
		})
	}
}

func TestOnlyTheStuckSeatLosesItsRanks(t *testing.T) {
	serveJob(t, plainSteps, bundleOfTwo, func(j servedJob) {
		stuck, b, _ := j.twoSeats()
		late := stuck.gradient(0)
		j.check(stuck.PushPrefix(j.ctx, late, 8))
		for more := true; more; more = b.next() {
			b.pushAll()
			clear(late.Grad[8:])
		}
		j.wantError(stuck.Push(j.ctx, late), client.ErrStepTimeout)
		j.wantAll("the stuck seat's parameters", stuck.work.Params, -1)
		j.wantAll("the model", j.model(), -6)
	})
}

func TestWorkerLeavesIfAllSeatsAreStuck(t *testing.T) {
	serveJob(t, plainSteps, bundleOfTwo, func(j servedJob) {
		j.twoSeats()
		j.finish(j.join("spare"))
		j.wantAll("the model", j.model(), -6)
	})
}
