package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"tributary/cluster/authority"
	"tributary/internal/server/ctl"
	"tributary/internal/server/store"
)

// takeLease acquires the lease on the node's name. It immediately deletes the lease of an earlier process in the same
// folder, and waits for any other lease to expire. A holder cannot renew its lease while the store is unavailable, so
// that time does not count, and afterwards the holder gets a full TTL to reacquire the lease.
func (n *Node) takeLease(ctx context.Context) (authority.Lease, error) {
	const pause = 200 * time.Millisecond
	ttl, holder := n.opts.LeaseTTL, ""
	var held, unanswered time.Duration // how long the store has shown a holder, and been unavailable
	var vacantFrom time.Time           // until then, a missing lease does not prove that its holder is gone
	for {
		began := time.Now()
		found, err := n.endPredecessor(ctx)
		if time.Since(began) > ttl/3 && holder != "" {
			vacantFrom = time.Now().Add(ttl)
		}
		if errors.Is(err, authority.ErrNotFound) {
			err = nil
		}
		if err == nil && found == "" && time.Now().After(vacantFrom) {
			var lease authority.Lease
			if lease, err = n.opts.Auth.Lease(ctx, store.NodePrefix+n.opts.Name, n.says(), ttl); err == nil {
				n.second.Store(false)
				return lease, nil
			}
		}
		switch {
		case errors.Is(err, authority.ErrConflict): // another process was faster, and the next read names it
		case err != nil:
			if unanswered += time.Since(began) + pause; unanswered > max(n.opts.Wait, 4*ttl) || errors.Is(err, authority.ErrStoreLost) {
				return nil, fmt.Errorf("node %s: no lease for its name: %w", n.opts.Name, err)
			}
			if holder != "" {
				vacantFrom = time.Now().Add(pause + ttl)
			}
		case found != "":
			if holder, held = found, held+pause+min(time.Since(began), ttl/3); held > 4*ttl {
				return nil, fmt.Errorf("node %s: its name is in use by another live process (%s); stop that one, or choose another --name", n.opts.Name, holder)
			}
			if !n.second.Swap(true) {
				n.opts.Logger.Warn("waiting for another process of this name to end; a copied folder needs another --name", "node", n.opts.Name, "other", holder)
			}
		}
		if !ctl.Sleep(ctx, pause) {
			return nil, ctx.Err()
		}
	}
}

// endPredecessor deletes the lease on the node's name if it names the folder lock that this process now holds, which
// proves that the lease's holder has exited. Otherwise it returns a description of the holder for messages.
func (n *Node) endPredecessor(ctx context.Context) (holder string, err error) {
	e, err := n.opts.Auth.Get(ctx, store.NodePrefix+n.opts.Name)
	if err != nil {
		return "", err
	}
	var l store.Lease
	if json.Unmarshal(e.Value, &l) != nil || l.Lock == "" || l.Lock != n.lock {
		return cmp.Or(l.Where, "at an unknown place"), nil
	}
	_, err = n.opts.Auth.CAS(ctx, authority.Op{Key: e.Key, Expect: e.Revision, Delete: true})
	return "", err
}

// where returns this process's ID, host and folder, for messages.
func (n *Node) where() string {
	host, _ := os.Hostname() // the description is useful without the host name
	return fmt.Sprintf("pid %d on %s, folder %s", os.Getpid(), host, n.opts.Dir)
}
