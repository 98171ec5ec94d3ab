package node

import (
	"cmp"
	"fmt"
	"sync"
	"time"

	"tributary/internal/server/ctl"
	"tributary/internal/server/host"
)

// These are the values of Node.leaving, which records whether the node is giving up its jobs.
const (
	stays  int32 = iota
	drains       // the node gives up its jobs and accepts no others, until it is restarted or the drain lapses
	exits
)

// leave tells all jobs to move off this node, and returns the jobs that still depend on it. how is drains or exits.
func (n *Node) leave(how int32) (left ctl.Drained) {
	if n.leaving.CompareAndSwap(stays, how) {
		signal(n.retell)
	} else if how == exits {
		n.leaving.Store(how)
	}
	for _, r := range n.runs() {
		if d := r.host.Load(); d != nil {
			d.call(func(h *host.Host, now time.Duration) []host.Out {
				outs := n.tellToLeave(h, how, now)
				if what := h.Holds(); what != "" {
					left.Needs, left.Jobs = append(left.Needs, fmt.Sprintf("job %q needs it for %s", r.rec.Name, what)), append(left.Jobs, r.rec.Name)
					left.Trouble = cmp.Or(left.Trouble, h.CopyTrouble())
				}
				return outs
			})
		}
	}
	return left
}

// tellToLeave passes the node's notice to the host of one job, and makes it leave.
func (n *Node) tellToLeave(h *host.Host, how int32, now time.Duration) []host.Out {
	if at := n.lostAt.Load(); at != nil {
		h.SetNotice(now + time.Until(*at))
	}
	return h.Leave(how == exits, now)
}

// drainLapse is how long after its last request an unfinished drain ends. Tests lower it.
var drainLapse = 5 * time.Second

// draining is the state of the requests to drain a node.
type draining struct {
	mu       sync.Mutex  // held during a request
	lapse    *time.Timer // calls [Node.stay]; nil before the first request
	finished bool
}

// stay ends a drain that has failed or was interrupted, so that the node takes shards and jobs again.
func (n *Node) stay() {
	n.draining.mu.Lock()
	defer n.draining.mu.Unlock()
	if n.draining.finished || !n.leaving.CompareAndSwap(drains, stays) {
		return
	}
	n.opts.Logger.Warn("the drain was not finished; this server takes shards again")
	signal(n.retell)
	for _, d := range n.hosts() {
		d.call((*host.Host).Stay)
	}
}
