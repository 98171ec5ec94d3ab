package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/comm"
	"tributary/job"
)

// Subjects on which all nodes take the name of a job.
const (
	WhereSubject = "tb.ctl.where" // they answer with [Where]
	WakeSubject  = "tb.ctl.wake"  // its coordinator does not answer; that of a finished job is not missed otherwise
)

// Where is where the parts of a job are.
type Where struct {
	Coordinator string   `json:"coordinator"`
	Owners      []string `json:"owners"` // by shard
}

// WhereIs asks the servers where a job is. If none can tell, it is where it was submitted to.
func WhereIs(ctx context.Context, nc *nats.Conn, rec *job.Record) Where {
	ctx, cancel := context.WithTimeout(ctx, answerTime/2)
	defer cancel()
	var w Where
	msg, err := comm.Request(ctx, nc, WhereSubject, []byte(rec.Name))
	if err != nil || json.Unmarshal(msg.Data, &w) != nil || comm.ValidToken(w.Coordinator) != nil {
		return Where{rec.Coordinator, rec.Owners}
	}
	return w
}

// Nodes are the names of all, sorted.
func (w Where) Nodes() []string {
	return slices.Compact(slices.Sorted(slices.Values(append([]string{w.Coordinator}, w.Owners...))))
}

// NotHere is part of the refusal of a node that does not coordinate the job.
const NotHere = "does not (yet) coordinate"

// Unreached reports whether an error says that a request did not reach the job's coordinator.
func Unreached(err error) bool {
	var refused Refusal
	return err != nil && (!errors.As(err, &refused) || strings.Contains(string(refused), NotHere))
}

// AskCoordinator puts a request about a job to the node that coordinates it now. args follow the job's name.
func AskCoordinator(ctx context.Context, nc *nats.Conn, rec *job.Record, what, args string, out any) error {
	err := Ask(ctx, nc, WhereIs(ctx, nc, rec).Coordinator, what, []byte(strings.TrimSpace(rec.Name+" "+args)), out)
	if Unreached(err) {
		_ = nc.Publish(WakeSubject, []byte(rec.Name)) // else the next request does
	}
	return err
}

// Command is [AskCoordinator] until one answers, or ctx ends: the next one may be on its way.
func Command(ctx context.Context, nc *nats.Conn, rec *job.Record, what, args string, out any) error {
	for {
		attempt, cancel := context.WithTimeout(ctx, 3*time.Second)
		err := AskCoordinator(attempt, nc, rec, what, args, out)
		cancel()
		if !Unreached(err) || !Pause(ctx, 200*time.Millisecond) {
			return err
		}
	}
}

// Rebalance spreads the shards of a running job over the servers that there are, and waits for that.
func Rebalance(ctx context.Context, nc *nats.Conn, rec *job.Record) error {
	for {
		var done bool
		if err := Command(ctx, nc, rec, "rebalance", "", &done); err != nil || done {
			return err
		}
		if !Pause(ctx, 100*time.Millisecond) {
			return fmt.Errorf("job %q has not moved yet; see what it waits for: ps status %s", rec.Name, rec.Name)
		}
	}
}
