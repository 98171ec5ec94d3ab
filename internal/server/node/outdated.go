package node

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"tributary/cluster/authority"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/server/ctl"
	"tributary/internal/server/metrics"
	"tributary/internal/server/store"
)

// A server trusts its disk more than the store, which may have been restored from a backup. It compares the two before
// it joins a job. If the store is older, the server leaves its folder unchanged and halts the job.

// errOutdated is wrapped by the error of a job that does not run here because the store is older than the disk.
var errOutdated = errors.New("the brokers' store is older than this server's disk")

// comparison holds the state of a job according to its local folder and according to the store, to find out which is
// newer.
type comparison struct {
	folder, store store.Submission // folder.Record is nil if the folder names no job
	stored        ledger.Progress  // in the folder
	decided       *store.Decided   // nil if the store's record cannot be read
}

// compare reads the job's state from its local folder and from the store. It reads the folder first, so that a healthy
// store never appears older.
func (n *Node) compare(ctx context.Context, rec *protocol.Job, e authority.Entry) (*comparison, error) {
	dir := n.folderOf(rec.Name)
	l := n.identify(dir, rec.Name)
	c := &comparison{stored: metrics.ReadProgress(dir), store: store.Submission{Record: rec, Revision: e.Revision}}
	c.folder = store.Submission{Record: l.job, Revision: l.Revision, Decision: c.stored.Decision}
	if l.job == nil {
		return c, nil
	}
	decided, err := store.ReadDecided(ctx, n.opts.Auth, rec.Name, ledger.State{})
	if errors.Is(err, ledger.ErrDecision) { // the coordinator reports that
		c.store.Decision = math.MaxUint64
		return c, nil
	}
	c.decided, c.store.Decision = decided, decided.Sum().N
	return c, err
}

// replaced reports whether the folder has an earlier submission than the store.
func (c *comparison) replaced() bool { return c.folder.Record != nil && c.folder.Compare(c.store) < 0 }

// outdated returns a description of how the store is older than the job's folder on the named node, or "" if it is not
// older.
func (c *comparison) outdated(n *Node) string {
	node := n.opts.Name
	if c.decided == nil || c.stored.Timeline == 0 || c.replaced() { // without a timeline there is no checkpoint to lose
		return ""
	}
	inStore := c.decided.Sum().Progress()
	switch {
	case c.folder.Compare(c.store) > 0:
		return fmt.Sprintf("the store has an earlier submission with %s, and %s has a later one with %s",
			n.describe(c.store.Record, inStore), node, n.describe(c.folder.Record, c.stored))
	case inStore.Behind(c.stored):
		return fmt.Sprintf("the store has %s, and %s has %s", n.describe(c.store.Record, inStore), node, n.describe(c.folder.Record, c.stored))
	}
	return ""
}

// describe formats a job's progress for messages: its last decision and the step of its latest checkpoint.
func (n *Node) describe(rec *protocol.Job, p ledger.Progress) string {
	pipe, err := n.opts.Compiler.Compile(rec.Record)
	if err != nil || p.Step == 0 {
		return fmt.Sprintf("decision %d", p.Decision)
	}
	return fmt.Sprintf("decision %d and the checkpoint at step %d", p.Decision, pipe.Progress(p.Step))
}

// checkStore compares a job's folder with its entry in the store. If the store is older, it halts the job and
// returns an error that wraps errOutdated.
func (n *Node) checkStore(ctx context.Context, rec *protocol.Job, e authority.Entry) (*comparison, error) {
	for {
		c, err := n.compare(ctx, rec, e)
		if err != nil {
			return nil, err
		}
		lost := store.LostJob{Reason: c.outdated(n)}
		if lost.Reason == "" {
			return c, nil
		}
		lost.Submission = c.folder.Record.Submission
		err = store.HaltOutdated(ctx, n.opts.Auth, e, c.decided, lost)
		if err == nil {
			n.opts.Logger.Error("the job is halted", "job", rec.Name, "why", (&store.LostError{Job: rec.Name, LostJob: lost}).Explain())
			err = n.raiseTokens(ctx, max(c.folder.Revision, c.stored.Decision))
		}
		if !errors.Is(err, authority.ErrConflict) {
			return nil, errors.Join(fmt.Errorf("%w: %s", errOutdated, lost.Reason), err)
		}
		now, err := n.opts.Auth.Get(ctx, e.Key)
		if errors.Is(err, authority.ErrNotFound) || err == nil && now.Revision != e.Revision {
			return nil, fmt.Errorf("job %q was halted, changed or deleted meanwhile", rec.Name)
		}
		if !ctl.Sleep(ctx, 10*time.Millisecond) {
			return nil, ctx.Err()
		}
	}
}

// haltIfOutdated halts the named job if the store's record of it is older than this node's folder, and then returns an
// error. It does nothing if the store has no such job.
func (n *Node) haltIfOutdated(ctx context.Context, name string) error {
	e, err := n.opts.Auth.Get(ctx, store.JobKey(name))
	if errors.Is(err, authority.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	rec, err := n.opts.Compiler.Decode(e.Value)
	if err != nil {
		return nil // the job cannot run here, and watchJobs says so
	}
	if deleted, err := n.deleted(ctx, name, n.identify(n.folderOf(name), name)); deleted || err != nil {
		return err
	}
	_, err = n.checkStore(ctx, rec, e)
	return err
}

// inspectStore halts the jobs whose records in the store are older than this node's folders, and reserves the names of
// jobs that the store lacks. A node calls it before it acquires its lease, so that `tributary restore` and `tributary submit` see the
// result as soon as the node is alive.
func (n *Node) inspectStore(ctx context.Context) {
	names, _ := n.folders() // an unavailable disk is reported elsewhere
	for _, name := range names {
		if err := n.haltIfOutdated(ctx, name); errors.Is(err, authority.ErrUnavailable) {
			break // claimFolder checks again
		}
	}
	if n.wrote(n.opts.LostAt) { // this process saw the store being rolled back
		if err := n.raiseTokens(ctx, 0); err != nil {
			n.opts.Logger.Warn("fencing tokens may repeat", "err", err)
		}
	}
	n.reserveOrphans(ctx)
	n.readTokenOffset(ctx)
}

// wrote reports whether revision was issued by the current store, and not by an earlier store that was lost.
func (n *Node) wrote(revision uint64) bool {
	a, ok := n.opts.Auth.(interface{ FirstRevision() uint64 })
	return ok && revision > 0 && revision >= a.FirstRevision()
}

// raiseTokens makes future fencing tokens exceed all that the store issued before it was rolled back. Revisions start
// at the time in milliseconds and grow more slowly, so the current time exceeds them. known is the highest revision or
// token that this server has seen.
func (n *Node) raiseTokens(ctx context.Context, known uint64) error {
	return store.RaiseTokens(ctx, n.opts.Auth, max(uint64(time.Now().UnixMilli()), known, n.opts.LostAt))
}

// readTokenOffset reads from the store the offset that [Node.token] adds to revisions. If the store does not respond,
// the next job that starts reads it again.
func (n *Node) readTokenOffset(ctx context.Context) {
	if offset, err := store.TokenOffset(ctx, n.opts.Auth); err == nil {
		n.tokenOffset.Store(offset)
	}
}

// token converts a store revision to a fencing token by adding the token offset. Zero, which means no token, stays
// zero.
func (n *Node) token(revision uint64) uint64 {
	if revision == 0 {
		return 0
	}
	return revision + n.tokenOffset.Load()
}
