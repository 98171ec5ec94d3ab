package node

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"time"

	"tributary/checkpoint"
	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/core/snapshot"
	"tributary/internal/server/ctl"
	"tributary/internal/server/store"
)

// The first releases kept a job's initial parameters in the broker's store. Every shard owner copies its part to disk,
// and when all have done so, the parameters are deleted from the store.

// migrateValues empties the broker's store of initial parameters. Nothing adds any, so it ends once none are left.
func (n *Node) migrateValues(ctx context.Context) error {
	values, ok := n.opts.Auth.(authority.Values)
	for ; ok; ok = ctl.Sleep(ctx, time.Minute) {
		stored, err := values.ListValues(ctx)
		if err == nil && len(stored) == 0 {
			break
		}
		if err == nil {
			err = n.emptyStore(ctx, values, stored)
		}
		if err != nil && ctx.Err() == nil && !errors.Is(err, authority.ErrUnavailable) {
			n.opts.Logger.Warn("initial parameters stay in the broker's store", "err", err)
		}
	}
	return nil
}

// copyStored copies one shard's initial parameters from the broker's store to the file a, and verifies their digest.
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
			return errors.New("the initial parameters in the broker's store are not the job's")
		}
		return nil
	})
}

// emptyStore copies the initial parameters of this node's shards from the broker's store to disk. It deletes them from
// the store once all owners have their parts.
func (n *Node) emptyStore(ctx context.Context, values authority.Values, stored []authority.Stored) error {
	recs, err := n.storedJobs(ctx)
	if err != nil {
		return err // an unreadable job record may still refer to them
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
		n.opts.Logger.Info("initial parameters moved from the broker's store to the servers' disks", "digest", v.Name)
	}
	return errors.Join(errs...)
}

// copyParts copies the missing initial parameters of this node's shards of a job from the broker's store to disk.
func (n *Node) copyParts(ctx context.Context, rec *protocol.Job) error {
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
		if !a.Dir.Serves(k) { // if the job has checkpoints, this is the wrong folder or disk
			if !known {
				if recorded, err = hasCheckpoints(ctx, n.opts.Auth, rec.Name); err != nil {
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

// hasCheckpoints reports whether the named job has committed a checkpoint.
func hasCheckpoints(ctx context.Context, a authority.Authority, name string) (bool, error) {
	s, err := store.ReadDecided(ctx, a, name, ledger.State{})
	led := s.Sum()
	return len(led.Cuts)+len(led.Left) > 0, err
}

// allHave reports whether every shard owner of the job has its part of the initial parameters on disk.
func (n *Node) allHave(ctx context.Context, rec *protocol.Job) bool {
	nc := comm.Raw(n.opts.Control)
	for k, owner := range rec.Owners {
		var r ctl.PartSealed
		q := ctl.PartRequest{Job: rec.Name, First: rec.Initial, Shard: k}
		if nc == nil || ctl.AskPart(ctx, ctl.NATSRequester(nc), owner, "part-whole", q, nil, &r) != nil || !r.Whole {
			return false
		}
	}
	return true
}
