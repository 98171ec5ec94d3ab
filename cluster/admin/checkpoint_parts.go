package admin

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"

	"tributary/internal/core/ledger"
	"tributary/internal/server/ctl"
	"tributary/job"
)

// HasParts reports whether the servers together have all files of a job's checkpoint, which has the given number of
// parts. It verifies no file. It returns an error if files are missing and some server has not answered.
func HasParts(ctx context.Context, ask Requester, servers []string, rec *job.Record, id ledger.CheckpointID, parts int) (bool, error) {
	c := &Checkpoint{Ask: ask, servers: servers,
		request: ctl.FileRequest{Reader: rand.Text(), Job: rec.Name, Submission: rec.SubmissionID(), Part: ledger.Part{Cut: id}}}
	held, errs := c.hold(ctx)
	c.askAll(ctx, "file-release", []byte(c.request.Reader), func(int) any { return nil })
	files := slices.Concat(held...)
	for k := range parts {
		if !slices.ContainsFunc(files, func(f ctl.HeldFile) bool { return f.Shard == k }) {
			return false, errors.Join(errs...)
		}
	}
	return true, nil
}
