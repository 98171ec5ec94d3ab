package node

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/host"
)

// What a node is about to do.
const (
	stays  int32 = iota
	drains       // it gives up its jobs and takes no others, until it is started again
	exits
)

// leave has all jobs leave this node, and returns what they still need it for.
func (n *Node) leave(how int32) (left admin.Drained) {
	if n.leaving.CompareAndSwap(stays, how) {
		signal(n.retell)
	} else if how == exits {
		n.leaving.Store(how)
	}
	for _, r := range n.runs() {
		if d := r.host.Load(); d != nil {
			d.call(func(h *host.Host, now time.Duration) []host.Out {
				outs := h.Leave(how == exits, now)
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

// Leave moves the node's jobs to other servers, before [Node.Run] is ended. Where there are none, jobs stop
// at a checkpoint and resume when a server is back. If ctx ends first, or the broker is away, the
// error says what is left: to these jobs the end of the node is a failure.
func (n *Node) Leave(ctx context.Context) error {
	for {
		needs := n.leave(exits).Needs
		if len(needs) == 0 {
			return nil
		}
		if !n.opts.Control.Connected() || !admin.Pause(ctx, 20*time.Millisecond) {
			return fmt.Errorf("node %s leaves although %s", n.opts.Name, strings.Join(needs, ", and "))
		}
	}
}
