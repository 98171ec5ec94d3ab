package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
)

// takeLease takes the lease on the node's name. It ends that of a predecessor in the same folder at once, and waits for
// any other to expire. While the store does not answer, the holder cannot renew its lease either. So that time does not
// count, and afterwards the holder has the whole time to live to take its lease again.
func (n *Node) takeLease(ctx context.Context) (authority.Lease, error) {
	const pause = 200 * time.Millisecond
	ttl, holder := n.opts.LeaseTTL, ""
	var held, unanswered time.Duration // for how long the store has shown a holder, and has not answered
	var vacantFrom time.Time           // before that, a missing lease says nothing about its holder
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
			if lease, err = n.opts.Auth.Lease(ctx, admin.NodePrefix+n.opts.Name, n.says(), ttl); err == nil {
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
		if !admin.Pause(ctx, pause) {
			return nil, ctx.Err()
		}
	}
}

// endPredecessor deletes the lease on the node's name if it names the lock that this process
// holds now: its holder has ended. Otherwise it returns the holder, for people.
func (n *Node) endPredecessor(ctx context.Context) (holder string, err error) {
	e, err := n.opts.Auth.Get(ctx, admin.NodePrefix+n.opts.Name)
	if err != nil {
		return "", err
	}
	var l admin.Lease
	if json.Unmarshal(e.Value, &l) != nil || l.Lock == "" || l.Lock != n.lock {
		return cmp.Or(l.Where, "of an earlier version"), nil
	}
	_, err = n.opts.Auth.CAS(ctx, authority.Op{Key: e.Key, Expect: e.Revision, Delete: true})
	return "", err
}

// where tells people how to find this process.
func (n *Node) where() string {
	host, _ := os.Hostname() // the rest helps without it
	return fmt.Sprintf("pid %d on %s, folder %s", os.Getpid(), host, n.opts.Dir)
}
