package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/internal/core/watch"
	"tributary/job"
)

// Resume asks a job's coordinator to resume the job. from is a checkpoint's step or "start". If it is empty, the job
// resumes from its latest checkpoint.
func Resume(ctx context.Context, nc *nats.Conn, rec *job.Record, from string) error {
	return Command(ctx, nc, rec, "resume", from, nil)
}

// ResumeOn is like [Resume], but changes the number of shards unless shards is 0, waits until the job has restarted,
// and returns its status. It repeats the request if another coordinator takes over meanwhile.
func ResumeOn(ctx context.Context, nc *nats.Conn, rec *job.Record, shards int, from string) (s watch.Status, err error) {
	what, args := "resume", from
	if shards > 0 {
		what, args = "reshard", fmt.Sprint(shards, " ", from)
	}
	var asked *watch.Status // the status when the request was sent
	for {
		var now watch.Status
		if err := Command(ctx, nc, rec, "status", "", &now); err != nil && (asked == nil || ctx.Err() == nil) {
			return s, err
		} else if err == nil {
			s = now
		}
		cut := shards == 0 || len(s.Shards) == shards
		switch {
		case asked != nil && s.State == watch.Halted && !s.Resuming && s.Decisions > asked.Decisions && asked.Decisions > 0 && s.Coordinator == asked.Coordinator:
			return s, fmt.Errorf("the job halted: %s", s.Reason)
		case asked != nil && cut && (s.Timeline > asked.Timeline || from == "" && s.State == watch.Running) && s.State != watch.Stopped && s.State != watch.Halted:
			return s, nil
		case asked == nil || s.Coordinator != asked.Coordinator || s.Timeline > asked.Timeline:
			if err := Command(ctx, nc, rec, what, args, nil); err != nil && (asked == nil || !cut || Unreached(err)) {
				return s, err
			}
			asked = &now
		}
		if !Sleep(ctx, 50*time.Millisecond) {
			return s, ErrPending
		}
	}
}

// ErrPending is returned if the coordinator accepted a resume request but the job did not restart before the context
// ended.
var ErrPending = errors.New("the job has not resumed yet")

// StatusOf requests a job's status from its coordinator.
func StatusOf(ctx context.Context, nc *nats.Conn, rec *job.Record) (watch.Status, error) {
	var s watch.Status
	err := AskCoordinator(ctx, nc, rec, "status", "", &s)
	return s, err
}

// HistoryOf requests from a job's coordinator the metrics and events that follow the mark since, which comes from an
// earlier reply. The zero mark requests all of them.
func HistoryOf(ctx context.Context, nc *nats.Conn, rec *job.Record, since watch.Mark) (watch.News, error) {
	var n watch.News
	mark, err := json.Marshal(since)
	if err != nil {
		return n, err
	}
	err = AskCoordinator(ctx, nc, rec, "history", string(mark), &n)
	return n, err
}
