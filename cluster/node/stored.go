package node

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/comm/wire"
	"tributary/job"
	"tributary/ledger"
	"tributary/snapshot"
)

// Earlier versions kept first parameters beside the authority, in the broker's store. What
// lies there still counts: every owner copies its part, and when all have, it is deleted.

// folder is where the job's checkpoints lie on this node.
func (r *jobRun) folder() checkpoint.Dir {
	return checkpoint.Dir{Path: r.dir, Job: r.text, SameJob: job.SameRecord}
}

// keepFirst makes what arrived before there was the job the first checkpoint of shard k.
// Where nothing did, it may be in the broker's store. fresh as in [checkpoint.Arrival.Keep].
func (r *jobRun) keepFirst(ctx context.Context, k int, fresh bool) error {
	a := checkpoint.Arrival{Dir: r.folder(), Shard: k, Digest: r.rec.Initial}
	kept, err := a.Keep(fresh)
	if kept || err != nil || !fresh && !a.Dir.Serves(k) {
		return err // without it, reading the checkpoint says what is wrong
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

// keepArrivals is keepFirst for all that arrived here, so that other servers can copy it before the job begins.
func (r *jobRun) keepArrivals(led *ledger.State) {
	if r.rec.Initial == "" {
		return
	}
	for _, k := range r.mine {
		if _, err := (checkpoint.Arrival{Dir: r.folder(), Shard: k, Digest: r.rec.Initial}).Keep(len(led.Cuts)+len(led.Left) == 0); err != nil {
			r.log.Warn("first parameters are not kept yet", "shard", k, "err", err)
		}
	}
}

// copyStored copies a part from the broker's store.
func (r *jobRun) copyStored(ctx context.Context, a checkpoint.Arrival) error {
	values, ok := r.node.opts.Auth.(authority.Values)
	if !ok {
		return authority.ErrNotFound
	}
	from, err := values.OpenValues(ctx, a.Digest)
	if err != nil {
		return err
	}
	defer from.Close() // only read
	return a.Write(func(w *checkpoint.Stream) error {
		h := sha256.New()
		all, l := io.TeeReader(from, h), r.pipe.Layout
		chunks := l.Shards(r.pipe.Shards)[a.Shard]
		if _, err := io.CopyN(io.Discard, all, 4*int64(l.Chunk(chunks.Lo).Lo)); err != nil {
			return err
		}
		for c := chunks.Lo; c < chunks.Hi; c++ {
			part := l.Chunk(c)
			b, x := make([]byte, 4*part.Len()), make([]float32, part.Len())
			if _, err := io.ReadFull(all, b); err != nil {
				return err
			}
			wire.CopyFloat32s(x, b)
			if err := w.Add(&snapshot.Section{Name: "params", Range: part, F32: x}); err != nil {
				return err
			}
		}
		if _, err := io.Copy(io.Discard, all); err != nil {
			return err
		}
		if hex.EncodeToString(h.Sum(nil)) != a.Digest {
			return errors.New("the first parameters in the broker's store are not the job's")
		}
		return nil
	})
}

// forgotten is how long a part waits for its job.
const forgotten = time.Hour

// keepFirsts looks after first parameters of jobs that have begun, or will not: it copies
// what is in the broker's store, and removes what nobody needs.
func (n *Node) keepFirsts(ctx context.Context) error {
	for {
		if err := n.emptyStore(ctx); err != nil && ctx.Err() == nil && !errors.Is(err, authority.ErrUnavailable) {
			n.opts.Logger.Warn("first parameters stay in the broker's store", "err", err)
		}
		if err := n.removeForgotten(ctx); err != nil && ctx.Err() == nil {
			n.opts.Logger.Warn("first parameters without a job are not removed", "err", err)
		}
		if !admin.Pause(ctx, time.Minute) {
			return nil
		}
	}
}

// removeForgotten removes parts of first checkpoints that never became a job's.
func (n *Node) removeForgotten(ctx context.Context) error {
	all, err := checkpoint.Arrivals(n.opts.Dir, forgotten)
	for _, a := range all {
		rec, jerr := admin.Job(ctx, n.opts.Auth, strings.TrimSuffix(filepath.Base(a.Dir.Path), besideFile))
		switch {
		case jerr == nil && rec.Initial == a.Digest && a.Shard < len(rec.Owners) && rec.Owners[a.Shard] == n.opts.Name:
			continue // the job has not begun
		case jerr != nil && !errors.Is(jerr, admin.ErrNoJob):
			return errors.Join(err, jerr)
		}
		err = errors.Join(err, a.Remove())
	}
	return err
}

// emptyStore copies what the shards here begin with from the broker's store, and deletes
// what all owners have.
func (n *Node) emptyStore(ctx context.Context) error {
	values, ok := n.opts.Auth.(authority.StoredValues)
	if !ok {
		return nil
	}
	stored, err := values.ListValues(ctx)
	if len(stored) == 0 || err != nil {
		return err
	}
	recs, err := admin.Jobs(ctx, n.opts.Auth)
	if err != nil {
		return err // a record that cannot be read may name them
	}
	var errs []error
	for _, v := range stored {
		named, needed := false, false
		for _, rec := range recs {
			if rec.Initial != v.Name {
				continue
			}
			named = true
			if err := n.copyParts(ctx, rec); err != nil {
				errs = append(errs, fmt.Errorf("job %q: %w", rec.Name, err))
			}
			needed = needed || !n.allHave(ctx, rec)
		}
		if needed || !named && time.Since(v.Stored) < forgotten {
			continue
		}
		if err := values.DeleteValues(ctx, v.Name); err != nil {
			return errors.Join(append(errs, err)...)
		}
		n.opts.Logger.Info("first parameters moved from the broker's store to the servers' disks", "digest", v.Name)
	}
	return errors.Join(errs...)
}

// copyParts copies the parts of this node's shards that are not here.
func (n *Node) copyParts(ctx context.Context, rec *job.Record) error {
	r, err := newJobRun(n, rec)
	if err != nil {
		return err
	}
	recorded, known := false, false
	for _, k := range r.mine {
		a := checkpoint.Arrival{Dir: r.folder(), Shard: k, Digest: rec.Initial}
		if whole, err := a.Whole(); whole || err != nil {
			if err != nil {
				return err
			}
			continue
		}
		if !a.Dir.Serves(k) { // another folder if the job has saved something: its disk may be away
			if !known {
				if recorded, err = hasCuts(ctx, n.opts.Auth, rec.Name); err != nil {
					return err
				}
				known = true
			}
			if recorded {
				return fmt.Errorf("%s is not the folder that shard %d was served from", r.dir, k)
			}
		}
		if err := r.copyStored(ctx, a); err != nil {
			return err
		}
	}
	return nil
}

// hasCuts reports whether a job has recorded a cut.
func hasCuts(ctx context.Context, a authority.Authority, name string) (bool, error) {
	s, err := admin.ReadDecided(ctx, a, name, ledger.State{})
	led := s.Sum()
	return len(led.Cuts)+len(led.Left) > 0, err
}

// allHave reports whether the owners of all shards have their parts. Servers of earlier
// versions have none.
func (n *Node) allHave(ctx context.Context, rec *job.Record) bool {
	nc := comm.Raw(n.opts.Control)
	for k, owner := range rec.Owners {
		var r admin.PartSealed
		q := admin.PartRequest{Job: rec.Name, First: rec.Initial, Shard: k}
		if nc == nil || admin.AskPart(ctx, admin.Over(nc), owner, "part-whole", q, nil, &r) != nil || !r.Whole {
			return false
		}
	}
	return true
}
