package client_test

import (
	"context"
	"testing"
	"time"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/client"
)

// The sleeps of these tests are in virtual time.

func TestHungApplicationLosesItsRanks(t *testing.T) {
	for _, staleness := range []string{"staleness=0", "staleness=-1"} {
		for _, holds := range []bool{true, false} {
			serveJob(t, plainSteps, []string{"timeouts.step=2s", staleness}, func(j servedJob) {
				hung := j.join("hung")
				j.push(hung, j.pull(hung), 1)
				if holds {
					j.pull(hung)
				}
				spare := j.join("spare")
				work := j.pull(spare)
				late := client.Contribution{Step: 1, Version: 1, Examples: 1, Grad: make([]float32, len(work.Params))}
				j.wantError(hung.Push(j.ctx, late), client.ErrStepTimeout)
				_, err := hung.Pull(j.ctx)
				j.wantText(err, "timeouts.step: it held step 1 of rank 0 for 2s")
				j.finish(spare)
				j.wantAll("the model", j.model(), -3)
			})
		}
	}
}

func TestStepTimeoutFromTheEnvironment(t *testing.T) {
	t.Setenv("TRIBUTARY_STEP_TIMEOUT", "2s")
	serveJob(t, plainSteps, nil, func(j servedJob) {
		hung := j.join("hung")
		j.push(hung, j.pull(hung), 1)
		time.Sleep(3 * time.Second)
		_, err := hung.Pull(j.ctx)
		j.wantError(err, client.ErrStepTimeout)
	})
	t.Setenv("TRIBUTARY_STEP_TIMEOUT", "30")
	serveJob(t, plainSteps, nil, func(j servedJob) {
		_, err := client.Join(j.ctx, client.Options{Conn: j.connect("a"), Job: "j", Worker: "a"})
		j.wantText(err, "TRIBUTARY_STEP_TIMEOUT=30: want 1s or more")
	})
}

// slowUplink takes six seconds for the first chunk of each gradient.
type slowUplink struct{ comm.Conn }

func (c slowUplink) Publish(subject string, h *wire.Header, payload []byte) error {
	if h.Kind == wire.Push && h.Chunk == 0 {
		time.Sleep(6 * time.Second)
	}
	return c.Conn.Publish(subject, h, payload)
}

func TestTransfersAndTheTimeAfterTheJobDoNotCount(t *testing.T) {
	serveJob(t, plainSteps, []string{"timeouts.step=2s"}, func(j servedJob) {
		w, err := client.Join(j.ctx, client.Options{Conn: slowUplink{j.connect("a")}, Job: "j", Worker: "a",
			OnStall: func(s client.Stall) { j.Errorf("got %+v", s) }})
		j.check(err)
		defer w.Close()
		j.finish(w)
		time.Sleep(6 * time.Second)
	})
}

func TestWaitsOfAnApplicationThatHoldsWorkDoNotCount(t *testing.T) {
	serveJob(t, plainSteps, []string{"timeouts.step=2s", "level=durable"}, func(j servedJob) {
		w := j.join("a")
		j.push(w, j.pull(w), 1)
		j.pull(w)
		ctx, cancel := context.WithTimeout(j.ctx, 6*time.Second)
		defer cancel()
		j.wantError(w.Flush(ctx), context.DeadlineExceeded) // It waits for a checkpoint.
		j.finish(w)
	})
}
