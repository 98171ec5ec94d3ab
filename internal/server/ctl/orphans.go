package ctl

import (
	"encoding/json"
	"slices"

	"tributary/internal/server/restore"
)

// OrphanRequest asks a server for one page of its orphans: the jobs that are on its disk but not in the store, sorted
// by name. The next page starts after the last name of the previous one, and an empty page ends the list.
type OrphanRequest struct {
	After string   `json:"after,omitempty"`
	Jobs  []string `json:"jobs,omitempty"` // only these; empty: all
}

// Wants reports whether the request covers a job.
func (q *OrphanRequest) Wants(name string) bool {
	return name > q.After && (len(q.Jobs) == 0 || slices.Contains(q.Jobs, name))
}

// Orphan describes a job's folder on a server when the store has no record of that job.
type Orphan struct {
	restore.Holding
	Record    json.RawMessage `json:"record"`              // the job's record
	Submitted uint64          `json:"submitted,omitempty"` // the store revision of that record
	Reached   uint64          `json:"reached,omitempty"`   // the last step in its metrics
	// Backup is true if the folder has an unpacked backup file. Such a folder is listed even if the store has the job.
	Backup bool `json:"backup,omitempty"`
}
