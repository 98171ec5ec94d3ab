// Package store defines the keys and values in the coordination store that servers and package admin both use.
package store

import (
	"encoding/json"
	"fmt"

	"tributary/internal/core/protocol"
)

// These are the prefixes of the store keys of nodes' leases and of jobs' records.
const (
	NodePrefix = "node."
	JobPrefix  = "job."
)

// JobKey returns the store key of a job's record. RecordKey, WorkerKey and HistoryKey return the keys of its decisions,
// of one of its workers and of its history.
func JobKey(job string) string { return JobPrefix + job }

func RecordKey(job string) string { return "ledger." + job }

func WorkerKey(job, worker string) string { return fmt.Sprintf("worker.%s.%s", job, worker) }

func HistoryKey(job string) string { return "history." + job }

// DeletedPrefix is the prefix of the store keys of tombstones, which inform servers that were down of deleted jobs. A
// server removes the job's files if they are older than the tombstone's revision. It also removes the files of the
// [DeletedSubmissions], because revisions repeat in a store that was restored from a backup.
const DeletedPrefix = "deleted."

// DeletedSubmissions returns the submissions that a tombstone names, the latest last.
func DeletedSubmissions(tombstone []byte) (ids []protocol.SubmissionID) {
	if json.Unmarshal(tombstone, &ids) != nil {
		return nil // earlier releases wrote an empty value
	}
	return ids
}
