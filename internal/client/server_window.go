package client

import (
	"time"

	"tributary/comm"
)

// A shard returns a chunk's parameters when all workers have pushed that chunk. If a worker sent all that the shards'
// windows allow, its connections would advance unevenly, most chunks would complete late, and the download would follow
// the upload instead of running beside it. So the shards of a server in the local network also share one window.
// Only Linux tells which servers those are. Only steps that commit chunk by chunk, or have previews, gain from it.
const (
	minServerWindow = 2 // One chunk travels up while another comes down.
	// A server's chunks pass in at most mostWindows windows, and in at most one for each windowTime of a step. Round
	// trips therefore cost little with large models and on fast links.
	mostWindows = 16
	windowTime  = 50 * time.Millisecond
)

// serverWindows bounds the chunks of one contribution that are in flight to each server. The zero value bounds nothing.
//
// Lower shards have the first claim on a window, whatever higher ones have in flight. All workers can thus send the
// lowest chunk that a server lacks, even if their windows differ.
type serverWindows struct {
	server []int // by shard: the index into size and free, or −1
	size   []int
	free   []int // what the lower shards leave, during one pass over the shards
}

// newServerWindows returns the windows for a new contribution to the given step.
func (p *pushes) newServerWindows(step uint64) (w serverWindows) {
	windows := min(mostWindows, int(p.pulls.pace/windowTime))
	returnsEarly := p.plan.Streaming || p.pulls.expectsPreviews(step)
	if p.cfg.LANServer == nil || !returnsEarly || windows < 2 {
		return w
	}
	index := map[string]int{"": -1}
	var chunks []int
	for k, r := range p.ranges {
		name := p.cfg.LANServer(k)
		if _, known := index[name]; !known {
			index[name] = len(chunks)
			chunks = append(chunks, 0)
		}
		w.server = append(w.server, index[name])
		if name != "" {
			chunks[index[name]] += r.Len()
		}
	}
	for _, n := range chunks {
		w.size = append(w.size, max(minServerWindow, n/windows))
	}
	w.free = make([]int, len(w.size))
	return w
}

// beginPass starts a pass over the shards in ascending order.
func (w *serverWindows) beginPass() { copy(w.free, w.size) }

func (w *serverWindows) bounds(shard int) bool { return w.server != nil && w.server[shard] >= 0 }

// hasRoom reports whether the windows of shard k and of its server allow another chunk of c.
func (p *pushes) hasRoom(c *contribution, k int) bool {
	w := &c.windows
	return c.out[k] < p.credit[k] && (!w.bounds(k) || c.out[k] < w.free[w.server[k]])
}

// claimWindow takes from the server's window what shard k has in flight of c, or will send next.
func (p *pushes) claimWindow(c *contribution, k int) {
	w := &c.windows
	if !w.bounds(k) {
		return
	}
	unsent := p.ranges[k].Hi - c.next[k]
	open := c.out[k] + unsent
	if k == 0 && unsent > 0 || p.awaitsStates(c, k) {
		open-- // The shard's last chunk may wait for the whole backward pass; see maySend and defersState.
	}
	w.free[w.server[k]] -= min(p.credit[k], open)
}

// awaitsStates reports whether shard k keeps the states of ranks, and its last chunk of c waits for a deferred one.
func (p *pushes) awaitsStates(c *contribution, k int) bool {
	return p.defersState(c) && k < p.plan.Ranks && c.state[p.ranges[k].Hi-1] <= inFlight
}

// lanServer implements [SessionConfig.LANServer].
func (w *Worker) lanServer(shard int) string {
	if router, ok := w.opts.Conn.(interface{ LANServer(subject string) string }); ok {
		return router.LANServer(comm.ShardSubject(w.opts.Job, shard, w.opts.Worker))
	}
	return ""
}
