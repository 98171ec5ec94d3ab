package node

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"tributary/cluster/authority"
	"tributary/internal/base/wake"
	"tributary/internal/core/protocol"
	"tributary/internal/server/store"
)

// keepLease renews the node's lease until ctx is done, and returns the last lease. If the lease expires during a broker
// outage, it acquires a new one. That is safe because fencing tokens protect the node's shards.
func (n *Node) keepLease(ctx context.Context, lease authority.Lease) authority.Lease {
	t := time.NewTimer(wake.Next(n.opts.LeaseTTL / 3)) // The store can write the renewals of all servers together.
	defer t.Stop()
	outdated := false // The value has changed since the lease was acquired.
	for {
		select {
		case <-ctx.Done():
			return lease
		case <-n.retell:
			outdated = true
		case <-t.C:
			t.Reset(wake.Next(n.opts.LeaseTTL / 3))
		}
		if mutable, ok := lease.(authority.MutableLease); ok {
			mutable.SetValue(n.says()) // Without its lease, even for a moment, the node would count as dead.
		} else if outdated {
			_ = lease.Release(ctx) // After a failure, the next tick tries again.
		}
		err := lease.Renew(ctx)
		if errors.Is(err, authority.ErrLeaseLost) {
			l, lerr := n.opts.Auth.Lease(ctx, store.NodePrefix+n.opts.Name, n.says(), n.opts.LeaseTTL)
			if lerr == nil {
				lease, outdated = l, false
				n.lease.Store(n.token(l.Revision()))
				err = nil
			}
			n.held.Store(lerr == nil)
		}
		if err != nil && ctx.Err() == nil {
			n.opts.Logger.Warn("lease not renewed", "err", err)
		}
	}
}

// says returns the JSON value of this node's lease, which announces its versions, memory and location, and whether it
// is leaving or unfit.
func (n *Node) says() []byte {
	b, err := json.Marshal(store.Lease{Leaving: n.leaving.Load() != stays, Unfit: n.unfit(), ProgramVersions: protocol.OwnVersions(),
		Memory: n.opts.Memory, Lock: n.lock, Where: n.where(), Release: n.opts.Release, Standby: n.opts.Standby,
		TrainingMachines: n.opts.TrainingMachines})
	if err != nil {
		panic(err) // this struct can always be encoded
	}
	return b
}
