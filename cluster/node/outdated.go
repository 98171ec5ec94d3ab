package node

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cluster/node/metrics"
	"tributary/job"
	"tributary/job/plan"
	"tributary/ledger"
)

// A server trusts its disk more than the store, which may have been put back from a backup. Before it takes
// part in a job it compares the two. If the store is older, the server leaves its folder as it is and halts the job.

// errOutdated is wrapped by the error of a job that does not run here because the store is older than the disk.
var errOutdated = errors.New("the brokers' store is older than this server's disk")

// comparison is a job's folder and the store's records of that name.
type comparison struct {
	folder, store admin.Submission // folder.Record is nil if the folder names no job
	stored        ledger.Progress  // in the folder
	decided       *admin.Decided   // nil if the store's record cannot be read
}

// compare reads the folder before the store, so a healthy store has at least what the folder has.
func (n *Node) compare(ctx context.Context, rec *job.Record, e authority.Entry) (*comparison, error) {
	dir := n.folderOf(rec.Name)
	l := identify(dir, rec.Name)
	c := &comparison{stored: metrics.ReadProgress(dir), store: admin.Submission{Record: rec, Revision: e.Revision}}
	c.folder = admin.Submission{Record: l.job, Revision: l.Revision, Decision: c.stored.Decision}
	if l.job == nil {
		return c, nil
	}
	decided, err := admin.ReadDecided(ctx, n.opts.Auth, rec.Name, ledger.State{})
	if errors.Is(err, ledger.ErrDecision) { // the coordinator reports that
		c.store.Decision = math.MaxUint64
		return c, nil
	}
	c.decided, c.store.Decision = decided, decided.Sum().N
	return c, err
}

// replaced reports whether the folder has an earlier submission than the store.
func (c *comparison) replaced() bool { return c.folder.Record != nil && c.folder.Compare(c.store) < 0 }

// outdated says how the store is older than the folder on a node; "" if it is not.
func (c *comparison) outdated(node string) string {
	if c.decided == nil || c.stored.Timeline == 0 || c.replaced() { // without a timeline there is no checkpoint to lose
		return ""
	}
	inStore := c.decided.Sum().Progress()
	switch {
	case c.folder.Compare(c.store) > 0:
		return fmt.Sprintf("the store has an earlier submission with %s, and %s has a later one with %s",
			describe(c.store.Record, inStore), node, describe(c.folder.Record, c.stored))
	case inStore.Behind(c.stored):
		return fmt.Sprintf("the store has %s, and %s has %s", describe(c.store.Record, inStore), node, describe(c.folder.Record, c.stored))
	}
	return ""
}

// describe puts a job's progress into words.
func describe(rec *job.Record, p ledger.Progress) string {
	pipe, err := plan.Compile(rec)
	if err != nil || p.Step == 0 {
		return fmt.Sprintf("decision %d", p.Decision)
	}
	return fmt.Sprintf("decision %d and the checkpoint at step %d", p.Decision, p.Step/pipe.Phases)
}

// checkStore compares a job's folder with its entry in the store. If the store is older, it halts the job and
// returns an error that wraps errOutdated.
func (n *Node) checkStore(ctx context.Context, rec *job.Record, e authority.Entry) (*comparison, error) {
	for {
		c, err := n.compare(ctx, rec, e)
		if err != nil {
			return nil, err
		}
		lost := admin.LostJob{Reason: c.outdated(n.opts.Name)}
		if lost.Reason == "" {
			return c, nil
		}
		lost.Submission = c.folder.Record.SubmissionID()
		err = admin.HaltOutdated(ctx, n.opts.Auth, e, c.decided, lost)
		if err == nil {
			n.opts.Logger.Error("the job is halted", "job", rec.Name, "why", (&admin.LostError{Job: rec.Name, LostJob: lost}).Explain())
			err = n.raiseTokens(ctx, max(c.folder.Revision, c.stored.Decision))
		}
		if !errors.Is(err, authority.ErrConflict) {
			return nil, errors.Join(fmt.Errorf("%w: %s", errOutdated, lost.Reason), err)
		}
		now, err := n.opts.Auth.Get(ctx, e.Key)
		if errors.Is(err, authority.ErrNotFound) || err == nil && now.Revision != e.Revision {
			return nil, fmt.Errorf("job %q was halted, changed or deleted meanwhile", rec.Name)
		}
		if !admin.Pause(ctx, 10*time.Millisecond) {
			return nil, ctx.Err()
		}
	}
}

// haltIfOutdated is checkStore for the job that has a name in the store now, if there is one.
func (n *Node) haltIfOutdated(ctx context.Context, name string) error {
	e, err := n.opts.Auth.Get(ctx, admin.JobKey(name))
	if errors.Is(err, authority.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	rec, err := job.DecodeRecord(e.Value)
	if err != nil {
		return nil // the job cannot run here, and watchJobs says so
	}
	if deleted, err := n.deleted(ctx, name, identify(n.folderOf(name), name)); deleted || err != nil {
		return err
	}
	_, err = n.checkStore(ctx, rec, e)
	return err
}

// inspectStore halts the jobs of which the store has old records, and reserves the names of those that it lacks.
// A node calls it before it takes its lease, so `ps restore` and `ps submit` see the result once the node is alive.
func (n *Node) inspectStore(ctx context.Context) {
	names, _ := n.folders() // others say that the disk is away
	for _, name := range names {
		if err := n.haltIfOutdated(ctx, name); errors.Is(err, authority.ErrUnavailable) {
			break // claimFolder checks again
		}
	}
	if n.wrote(n.opts.LostAt) { // this process saw the store go back
		if err := n.raiseTokens(ctx, 0); err != nil {
			n.opts.Logger.Warn("fencing tokens may repeat", "err", err)
		}
	}
	n.reserveOrphans(ctx)
	n.readTokenOffset(ctx)
}

// wrote reports whether a revision is one of the present store, and not of a lost store before it.
func (n *Node) wrote(revision uint64) bool {
	a, ok := n.opts.Auth.(interface{ FirstRevision() uint64 })
	return ok && revision > 0 && revision >= a.FirstRevision()
}

// raiseTokens makes later fencing tokens exceed all that the store gave before it went back. Revisions begin at the
// time in milliseconds and grow more slowly, so the time exceeds them. known is a number that this server has seen.
func (n *Node) raiseTokens(ctx context.Context, known uint64) error {
	return admin.RaiseTokens(ctx, n.opts.Auth, max(uint64(time.Now().UnixMilli()), known, n.opts.LostAt))
}

// readTokenOffset updates what [Node.token] adds. If the store does not answer, the next job that starts reads it again.
func (n *Node) readTokenOffset(ctx context.Context) {
	if offset, err := admin.TokenOffset(ctx, n.opts.Auth); err == nil {
		n.tokenOffset.Store(offset)
	}
}

// token makes a fencing token of a revision of the store. Zero, which means none, stays zero.
func (n *Node) token(revision uint64) uint64 {
	if revision == 0 {
		return 0
	}
	return revision + n.tokenOffset.Load()
}

// RestoreOutdated restores a job from the folders of servers that are not running, if the store is older than
// these or lacks the job. folders maps the servers' names to their folders. It returns nil if there is nothing to restore.
func RestoreOutdated(ctx context.Context, a authority.Authority, name string, folders map[string]string) (*admin.Restoration, error) {
	nodes := map[string]*Node{}
	var servers []string
	for server, dir := range folders {
		n, err := NewNode(Options{Name: server, Dir: dir, Auth: a, OneMachine: true})
		if err == nil {
			err = n.haltIfOutdated(ctx, name)
		}
		if err != nil && !errors.Is(err, errOutdated) {
			return nil, err
		}
		nodes[server], servers = n, append(servers, server)
	}
	if _, err := admin.Job(ctx, a, name); !errors.Is(err, admin.ErrNoJob) {
		return nil, err
	}
	if err := admin.RaiseTokens(ctx, a, uint64(time.Now().UnixMilli())); err != nil { // no server's lease tells the store's revision
		return nil, err
	}
	ask := func(_ context.Context, server, what string, req []byte, out any) error {
		return nodes[server].Answer(what, req, out)
	}
	all, err := admin.PlanRestoreFrom(ctx, ask, a, servers, name)
	if err != nil || len(all) == 0 {
		return nil, err
	}
	if all[0].Err != nil {
		return nil, all[0].Err
	}
	return &all[0], all[0].Do(ctx, a)
}
