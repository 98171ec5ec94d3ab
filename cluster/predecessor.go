package cluster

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

// takeLease takes the lease on the node's name. It ends that of a predecessor in the same folder
// at once, and waits for any other to expire.
func (n *Node) takeLease(ctx context.Context) (authority.Lease, error) {
	for deadline := time.Now().Add(4 * n.opts.LeaseTTL); ; {
		lease, err := n.opts.Auth.Lease(ctx, admin.NodePrefix+n.opts.Name, n.says(), n.opts.LeaseTTL)
		if err == nil {
			n.second.Store(false)
			return lease, nil
		}
		holder := ""
		if errors.Is(err, authority.ErrConflict) {
			if holder, err = n.endPredecessor(ctx); holder == "" && err == nil {
				continue
			}
		}
		switch over := time.Now().After(deadline); {
		case over && holder != "":
			return nil, fmt.Errorf("node %s: its name is in use by another live process (%s); stop that one, or choose another --name", n.opts.Name, holder)
		case over || errors.Is(err, authority.ErrStoreLost):
			return nil, fmt.Errorf("node %s: no lease for its name: %w", n.opts.Name, err)
		case holder != "" && !n.second.Swap(true):
			n.opts.Logger.Warn("waiting for another process of this name to end; a copied folder needs another --name", "node", n.opts.Name, "other", holder)
		}
		if !admin.Pause(ctx, 200*time.Millisecond) {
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
