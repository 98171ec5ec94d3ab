package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/micro"

	"tributary/comm"
	"tributary/job"
	"tributary/watch"
)

// Subject is where a node answers control requests.
func Subject(node string) string { return "tb.ctl." + node }

// Refusal is an error that a node answered with.
type Refusal string

func (r Refusal) Error() string { return string(r) }

// Ask sends one control request to a node and decodes the answer into out,
// which may be nil.
func Ask(ctx context.Context, nc *nats.Conn, node, what string, req []byte, out any) error {
	msg, err := comm.Request(ctx, nc, Subject(node)+"."+what, req)
	if err != nil {
		return fmt.Errorf("%s: node %s does not answer: %w", what, node, err)
	}
	if msg.Header.Get(micro.ErrorCodeHeader) != "" {
		return Refusal(msg.Header.Get(micro.ErrorHeader))
	}
	if out == nil {
		return nil
	}
	if err := json.Unmarshal(msg.Data, out); err != nil {
		return fmt.Errorf("%s: answer of node %s: %w", what, node, err)
	}
	return nil
}

// Resume lets a job go on from its latest checkpoint or, if from is not empty, from
// that at a step or from "start".
func Resume(ctx context.Context, nc *nats.Conn, rec *job.Record, from string) error {
	return Command(ctx, nc, rec, "resume", from, nil)
}

// ResumeOn is [Resume] on so many shards, 0 for as many as before, and waits until the job has begun there.
// A coordinator that takes over meanwhile is asked again.
func ResumeOn(ctx context.Context, nc *nats.Conn, rec *job.Record, shards int, from string) (s watch.Status, err error) {
	what, args := "resume", from
	if shards > 0 {
		what, args = "reshard", fmt.Sprint(shards, " ", from)
	}
	var asked *watch.Status // how it stood then
	for {
		var now watch.Status
		if err := Command(ctx, nc, rec, "status", "", &now); err != nil && (asked == nil || ctx.Err() == nil) {
			return s, err
		} else if err == nil {
			s = now
		}
		cut := shards == 0 || len(s.Shards) == shards
		switch {
		case asked != nil && s.State == watch.Halted && s.Decisions > asked.Decisions && asked.Decisions > 0 && s.Coordinator == asked.Coordinator:
			return s, fmt.Errorf("the job halted: %s", s.Reason)
		case asked != nil && cut && (s.Timeline > asked.Timeline || from == "" && s.State == watch.Running) && s.State != watch.Stopped && s.State != watch.Halted:
			return s, nil
		case asked == nil || s.Coordinator != asked.Coordinator || s.Timeline > asked.Timeline:
			if err := Command(ctx, nc, rec, what, args, nil); err != nil && (asked == nil || Unreached(err)) {
				return s, err
			}
			asked = &now
		}
		if !Pause(ctx, 50*time.Millisecond) {
			return s, ErrPending
		}
	}
}

// ErrPending says that the coordinator has taken a request, and waits for something else first.
var ErrPending = errors.New("the job has not resumed yet")

// StatusOf asks the coordinator of a job how it stands.
func StatusOf(ctx context.Context, nc *nats.Conn, rec *job.Record) (watch.Status, error) {
	var s watch.Status
	err := AskCoordinator(ctx, nc, rec, "status", "", &s)
	return s, err
}

// HistoryOf asks the coordinator of a job for what is new in its curves and events since
// an earlier answer; the zero mark asks for all of them.
func HistoryOf(ctx context.Context, nc *nats.Conn, rec *job.Record, since watch.Mark) (watch.News, error) {
	var n watch.News
	mark, err := json.Marshal(since)
	if err != nil {
		return n, err
	}
	err = AskCoordinator(ctx, nc, rec, "history", string(mark), &n)
	return n, err
}
