package node

import (
	"context"
	"errors"
	"fmt"

	"tributary/cluster/authority"
	"tributary/internal/core/protocol"
	"tributary/internal/server/store"
)

// storedJob returns the named job from the store. If there is none, the error is [authority.ErrNotFound].
func (n *Node) storedJob(ctx context.Context, name string) (*protocol.Job, error) {
	e, err := n.opts.Auth.Get(ctx, store.JobKey(name))
	if errors.Is(err, authority.ErrBadKey) {
		return nil, authority.ErrNotFound
	}
	if err != nil {
		return nil, fmt.Errorf("job %q: %w", name, err)
	}
	return n.opts.Compiler.Decode(e.Value)
}

// storedJobs returns all jobs in the store. It fails if any record cannot be decoded.
func (n *Node) storedJobs(ctx context.Context) ([]*protocol.Job, error) {
	entries, err := n.opts.Auth.List(ctx, store.JobPrefix)
	if err != nil {
		return nil, fmt.Errorf("list jobs: %w", err)
	}
	jobs := make([]*protocol.Job, len(entries))
	for i, e := range entries {
		if jobs[i], err = n.opts.Compiler.Decode(e.Value); err != nil {
			return nil, fmt.Errorf("%s: %w", e.Key, err)
		}
	}
	return jobs, nil
}

// refuse notes that this program cannot run the named job, so that requests about the job report the reason. It writes
// nothing to the store: other servers, or this one after an upgrade, may be able to run the job.
func (n *Node) refuse(name string, why error) {
	n.refusals.Store(name, fmt.Sprintf("server %s cannot run the job: %v; restart the server with a program that can, or remove the job with tributary delete %s --force",
		n.opts.Name, why, name))
}

// refusal returns the reason why this node cannot run the named job, or "" if it has not refused the job.
func (n *Node) refusal(name string) string {
	why, _ := n.refusals.Load(name)
	text, _ := why.(string)
	return text
}

// HaltIfOutdated halts the named job if the store's record of it is older than this node's folder, so that the job can
// be restored. The node need not be running.
func (n *Node) HaltIfOutdated(ctx context.Context, name string) error {
	if err := n.haltIfOutdated(ctx, name); !errors.Is(err, errOutdated) {
		return err
	}
	return nil
}
