package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/internal/core/ledger"
	"tributary/job"
)

// This file asks the servers whether the files of a checkpoint still exist.

// lacksParts reports whether no live server has some part of a checkpoint. It returns an error if it cannot tell,
// because a server does not answer.
func (c Cluster) lacksParts(ctx context.Context, j *localrun.History, id ledger.CheckpointID) (bool, error) {
	if id == (ledger.CheckpointID{}) {
		if needed, err := c.startsFromFiles(ctx, j.Record); !needed {
			return false, err
		}
	}
	servers, err := admin.Nodes(ctx, c.Store)
	if err != nil {
		return false, err
	}
	has, err := admin.HasParts(ctx, c.Servers.Ask, servers, j.Record, id, j.Parts(id))
	return !has && err == nil, err
}

// startsFromFiles reports whether only the servers' files have the initial parameters of a job.
func (c Cluster) startsFromFiles(ctx context.Context, rec *job.Record) (bool, error) {
	values, hasValues := c.Store.(authority.Values)
	if rec.Initial == "" || !hasValues {
		return rec.Initial != "", nil
	}
	stored, err := values.OpenValues(ctx, rec.Initial)
	if errors.Is(err, authority.ErrNotFound) {
		return true, nil
	} else if err != nil {
		return false, err
	}
	return false, stored.Close()
}

// isLost is like lacksParts, but never judges a job that was stored without a submission ID. Such a job may have files
// in the format of the first release, which a server lists only after it has rewritten them.
func (c Cluster) isLost(ctx context.Context, j *localrun.History, id ledger.CheckpointID) (bool, error) {
	if j.Record.Submission.IsDerived() {
		return false, nil
	}
	return c.lacksParts(ctx, j, id)
}

// choices returns the values of `tributary resume --from` for a job, without the checkpoints that are known to be lost.
func (c Cluster) choices(ctx context.Context, j *localrun.History) string {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	return j.Choices(func(id ledger.CheckpointID) bool {
		lost, _ := c.isLost(ctx, j, id) // After an error, nothing is known.
		return lost
	})
}

// answerTime is how long a command waits for servers to say which files they have.
const answerTime = 2 * time.Second

// CheckTarget returns an error if `tributary resume --from` would take a job back to a checkpoint that has lost parts.
// The job would give up its later checkpoints, and then wait for ever.
//
// While a server of the job's shards is away, or any server does not answer, the parts are not known to be lost.
func (c Cluster) CheckTarget(ctx context.Context, rec *job.Record, from string) error {
	if from == "" {
		return nil
	}
	j, err := localrun.ReadHistory(ctx, c.Store, rec)
	if err != nil {
		return err
	}
	id, found := j.CheckpointAt(from)
	if !found || id == j.State.Newest() { // The coordinator refuses an unknown step.
		return nil
	}
	asking, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	for ok := true; ok; ok = admin.Sleep(asking, 4*retryEvery) {
		switch lost, err := c.isLost(asking, j, id); {
		case lost && c.hasOwners(asking, j):
			return c.lostTarget(ctx, j, from)
		case !lost && err == nil:
			return nil
		}
	}
	return ctx.Err()
}

// hasOwners reports whether all servers of the job's shards are alive.
func (c Cluster) hasOwners(ctx context.Context, j *localrun.History) bool {
	alive, err := admin.Nodes(ctx, c.Store)
	return err == nil && !slices.ContainsFunc(j.State.Servers, func(s ledger.Server) bool { return !slices.Contains(alive, s.Node) })
}

func (c Cluster) lostTarget(ctx context.Context, j *localrun.History, from string) error {
	other := ""
	if choices := c.choices(ctx, j); choices != "" {
		other = ", or use --from " + choices
	}
	return fmt.Errorf("job %q does not go back to %s, because no live server has some parts of that checkpoint: bring those files back%s",
		j.Record.Name, localrun.Request{From: from}.Target(), other)
}
