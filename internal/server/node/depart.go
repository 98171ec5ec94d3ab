package node

import (
	"cmp"
	"time"

	"tributary/internal/server/host"
)

// SetDeparting says whether the node's disk may be gone soon. While that is so, the servers that stay copy its checkpoint
// files, and no shard moves. It returns the number of files that still lack copies and, if these cannot be made, the
// reason. Call it repeatedly until that number is 0.
func (n *Node) SetDeparting(departs bool) (uncopied int, trouble string) {
	for _, d := range n.hosts() {
		d.call(func(h *host.Host, now time.Duration) []host.Out {
			outs := h.SetDeparting(departs, now)
			if parts, why := h.Uncopied(); parts > 0 {
				uncopied += parts
				trouble = cmp.Or(trouble, why)
			}
			return outs
		})
	}
	if uncopied > 0 && !n.opts.Control.Connected() {
		trouble = "no broker answers"
	}
	return uncopied, trouble
}
