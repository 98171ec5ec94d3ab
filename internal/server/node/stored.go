package node

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"tributary/checkpoint"
	"tributary/cluster/authority"
	"tributary/internal/core/ledger"
	"tributary/internal/server/ctl"
)

// folder returns the directory of the job's checkpoints on this node.
func (r *jobRun) folder() checkpoint.Dir {
	return checkpoint.Dir{Path: r.dir, Job: r.rec.Origin, SameJob: r.node.opts.Compiler.Same}
}

// keepFirst turns the initial parameters that were uploaded before the job was submitted into shard k's checkpoint of
// step 0. If none were uploaded, it looks for them in the broker's store. fresh is passed to [checkpoint.Arrival.Keep].
func (r *jobRun) keepFirst(ctx context.Context, k int, fresh bool) error {
	a := checkpoint.Arrival{Dir: r.folder(), Shard: k, Digest: r.rec.Initial}
	kept, err := a.Keep(fresh)
	if kept || err != nil || !fresh && !a.Dir.Serves(k) {
		return err // if the part is missing, loading the checkpoint reports that
	}
	if err := r.copyStored(ctx, a); err != nil {
		if errors.Is(err, authority.ErrNotFound) {
			return nil
		}
		return err
	}
	_, err = a.Keep(fresh)
	return err
}

// keepArrivals turns all initial parameters that were uploaded to this node into the job's checkpoint of step 0, so
// that other servers can copy them before the job starts.
func (r *jobRun) keepArrivals(led *ledger.State) {
	if r.rec.Initial == "" {
		return
	}
	var all sync.WaitGroup
	for _, k := range r.mine {
		all.Go(func() {
			if _, err := (checkpoint.Arrival{Dir: r.folder(), Shard: k, Digest: r.rec.Initial}).Keep(len(led.Cuts)+len(led.Left) == 0); err != nil {
				r.log.Warn("initial parameters not saved as a checkpoint yet", "shard", k, "err", err)
			}
		})
	}
	all.Wait()
}

// forgotten is how long uploaded initial parameters are kept if no job is submitted for them.
const forgotten = time.Hour

// keepRemovingForgotten calls [Node.removeForgotten] once a minute until ctx is done.
func (n *Node) keepRemovingForgotten(ctx context.Context) error {
	for {
		if err := n.removeForgotten(ctx); err != nil && ctx.Err() == nil {
			n.opts.Logger.Warn("initial parameters without a job are not removed", "err", err)
		}
		if !ctl.Sleep(ctx, time.Minute) {
			return nil
		}
	}
}

// removeForgotten removes old uploads of initial parameters that no job is waiting to use.
func (n *Node) removeForgotten(ctx context.Context) error {
	all, err := checkpoint.Arrivals(n.opts.Dir, forgotten)
	for _, a := range all {
		rec, jerr := n.storedJob(ctx, strings.TrimSuffix(filepath.Base(a.Dir.Path), besideFile))
		switch {
		case jerr == nil && rec.Initial == a.Digest && a.Shard < len(rec.Owners) && rec.Owners[a.Shard] == n.opts.Name:
			continue // the job has not begun
		case jerr != nil && !errors.Is(jerr, authority.ErrNotFound):
			return errors.Join(err, jerr)
		}
		err = errors.Join(err, a.Remove())
	}
	return err
}
