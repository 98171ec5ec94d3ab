package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/internal/core/round"
	"tributary/internal/core/watch"
	"tributary/internal/server/ctl"
	"tributary/job"
)

// RemoveSite frees the number of a registered client, and waits until that is decided. With ban, the name cannot register
// again, and an unknown name is an error.
func RemoveSite(ctx context.Context, nc *nats.Conn, rec *job.Record, site string, ban bool) error {
	args := site
	if ban {
		args += " ban"
	}
	for {
		var done bool
		if err := Command(ctx, nc, rec, "remove", args, &done); err != nil || done {
			return err
		}
		if !Sleep(ctx, 50*time.Millisecond) {
			return fmt.Errorf("job %q has not removed %s yet, because its decision is not stored: repeat this command", rec.Name, site)
		}
	}
}

// ErrOutdated is returned by [Steerer.Answer] if the job has moved on, so that the question needs no answer any more.
var ErrOutdated = errors.New("the question is outdated")

// Steerer answers the questions of a steered job. It survives the loss of coordinators and brokers.
type Steerer struct {
	NATS *nats.Conn
	Job  *job.Record
	// Answer may take any time. It is called once for each question, and again if a client that it chose has left.
	Answer func(context.Context, *round.Question) (round.Reply, error)
	// Waiting is told why the coordinator has not answered, every few seconds while that lasts.
	Waiting func(text string)
}

// Run answers until the job has finished, stopped or halted, and returns that state with its reason.
func (s *Steerer) Run(ctx context.Context) (state watch.State, reason string, err error) {
	var reply *round.Reply
	for idle, heard := time.Duration(0), time.Now(); ; idle = min(2*idle+time.Millisecond, 200*time.Millisecond) {
		if !Sleep(ctx, idle) {
			return "", "", ctx.Err()
		}
		a, err := s.poll(ctx, reply)
		if err != nil {
			if time.Since(heard) > 5*time.Second {
				heard = time.Now()
				s.Waiting(fmt.Sprintf("waiting for the coordinator of job %q: %v", s.Job.Name, err))
			}
			continue
		}
		switch q := a.Question; {
		case a.Refusal != "":
			return "", "", errors.New(a.Refusal)
		case q == nil && (&watch.Status{State: a.State}).Ended():
			return a.State, a.Reason, nil
		case q != nil && (reply == nil || reply.ID != q.ID || !reply.Choice.Among(q.Clients)):
			r, err := s.answer(ctx, q)
			if r.ID, idle = q.ID, 0; err == nil {
				reply = &r
			} else if !errors.Is(err, ErrOutdated) {
				return "", "", err
			}
		}
		heard = time.Now()
	}
}

func (s *Steerer) poll(ctx context.Context, reply *round.Reply) (a ctl.Steering, err error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	request, err := json.Marshal(ctl.Poll{Submission: s.Job.SubmissionID(), Reply: reply})
	if err == nil {
		err = AskCoordinator(ctx, s.NATS, s.Job, "steer", string(request), &a)
	}
	return a, err
}

// answer calls Answer, and meanwhile shows the coordinator that this process is alive.
func (s *Steerer) answer(ctx context.Context, q *round.Question) (round.Reply, error) {
	polling, stop := context.WithCancel(ctx)
	defer stop()
	go func() {
		for Sleep(polling, time.Second) {
			_, _ = s.poll(polling, nil) // Run reports a lasting error.
		}
	}()
	return s.Answer(ctx, q)
}
