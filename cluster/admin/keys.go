package admin

import (
	"context"
	"fmt"
	"time"

	"tributary/job"
)

// These are the prefixes of the store keys of nodes' leases and of jobs' records.
const (
	NodePrefix = "node."
	JobPrefix  = "job."
)

// JobKey returns the store key of a job's record. RecordKey, WorkerKey and HistoryKey return the keys of its decisions,
// of one of its workers and of its history.
func JobKey(job string) string            { return JobPrefix + job }
func RecordKey(job string) string         { return "ledger." + job }
func WorkerKey(job, worker string) string { return fmt.Sprintf("worker.%s.%s", job, worker) }
func HistoryKey(job string) string        { return "history." + job }

// DataKey returns the store key that records how the learners of the submission rec read their data.
func DataKey(rec *job.Record) string { return dataPrefix(rec.Name) + rec.SubmissionID().String() }

func dataPrefix(job string) string { return "data." + job + "." }

// Sleep sleeps for d. It returns false if ctx is done first.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
