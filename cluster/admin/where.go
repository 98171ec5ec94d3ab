package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/comm"
	"tributary/internal/server/ctl"
	"tributary/job"
)

// WhereIs asks the servers which of them currently run a job's coordinator and shards. If none knows, it returns the
// placement from the job's submission.
func WhereIs(ctx context.Context, nc *nats.Conn, rec *job.Record) Where {
	return askWhere(ctx, nc, rec, nil)
}

// coordinatorOf is like [WhereIs], but asks only for the coordinator's server.
func coordinatorOf(ctx context.Context, nc *nats.Conn, rec *job.Record) string {
	return askWhere(ctx, nc, rec, nats.Header{ctl.OnlyCoordinator: {"1"}}).Coordinator
}

func askWhere(ctx context.Context, nc *nats.Conn, rec *job.Record, header nats.Header) Where {
	ctx, cancel := context.WithTimeout(ctx, answerTime/2)
	defer cancel()
	var w Where
	msg, err := comm.RequestWithHeader(ctx, nc, WhereSubject, header, []byte(rec.Name))
	if err != nil || json.Unmarshal(msg.Data, &w) != nil || comm.ValidToken(w.Coordinator) != nil {
		return Where{Coordinator: rec.Coordinator, Owners: rec.Owners}
	}
	return w
}

// Unreached reports whether an error says that a request did not reach the job's coordinator.
func Unreached(err error) bool {
	var refused Refusal
	return err != nil && (!errors.As(err, &refused) || refused == ctl.Busy || strings.Contains(string(refused), NotHere))
}

// AskCoordinator sends the request named what to the job's current coordinator and decodes the reply into out. args is
// appended to the job's name in the request.
func AskCoordinator(ctx context.Context, nc *nats.Conn, rec *job.Record, what, args string, out any) error {
	err := Ask(ctx, nc, coordinatorOf(ctx, nc, rec), what, []byte(strings.TrimSpace(rec.Name+" "+args)), out)
	if Unreached(err) {
		_ = nc.Publish(WakeSubject, []byte(rec.Name)) // on failure, the next request tries again
	}
	return err
}

// Command is like [AskCoordinator], but retries until a coordinator replies or ctx is done, because a new coordinator
// may be starting.
func Command(ctx context.Context, nc *nats.Conn, rec *job.Record, what, args string, out any) error {
	for {
		attempt, cancel := context.WithTimeout(ctx, 3*time.Second)
		err := AskCoordinator(attempt, nc, rec, what, args, out)
		cancel()
		if !Unreached(err) || !Sleep(ctx, 200*time.Millisecond) {
			return err
		}
	}
}

// Rebalance spreads the shards of a running job over the available servers, and waits until they have moved.
func Rebalance(ctx context.Context, nc *nats.Conn, rec *job.Record) error {
	for {
		var done bool
		if err := Command(ctx, nc, rec, "rebalance", "", &done); err != nil && ctx.Err() == nil || done {
			return err
		}
		if !Sleep(ctx, 100*time.Millisecond) {
			return fmt.Errorf("job %q has not moved yet; see what it waits for: tributary status %s", rec.Name, rec.Name)
		}
	}
}

// RebalanceAfterStep asks a running job to spread its shards when its current step ends, however long that takes. Unlike
// [Rebalance], it never makes workers compute a step twice, and does not wait for the move.
func RebalanceAfterStep(ctx context.Context, nc *nats.Conn, rec *job.Record) error {
	return AskCoordinator(ctx, nc, rec, "rebalance", "patient", nil)
}
