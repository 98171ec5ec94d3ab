package admin

import (
	"context"
	"fmt"
	"time"

	"tributary/job"
)

// Keys of the authority.
const (
	NodePrefix = "node."
	JobPrefix  = "job."
)

// Keys that belong to one job.
func JobKey(job string) string            { return JobPrefix + job }
func RecordKey(job string) string         { return "ledger." + job }
func WorkerKey(job, worker string) string { return fmt.Sprintf("worker.%s.%s", job, worker) }
func HistoryKey(job string) string        { return "history." + job }

// DataKey is the key that says how the learners of one submission read their data.
func DataKey(rec *job.Record) string { return dataPrefix(rec.Name) + rec.SubmissionID().String() }

func dataPrefix(job string) string { return "data." + job + "." }

// Pause waits; it reports whether ctx goes on.
func Pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
