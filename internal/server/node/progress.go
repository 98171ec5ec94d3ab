package node

import (
	"sync"

	"tributary/comm/wire"
)

// localProgress is the highest step that a job's shards on this server have reported. A coordinator that starts here may
// roll the job back before their next reports, and needs the step to say how many are repeated.
type localProgress struct {
	mu             sync.Mutex
	timeline, step uint64 // guarded by mu
}

// note records the progress in a shard's message to the coordinator, if it has any.
func (p *localProgress) note(h *wire.Header) {
	if h.Kind != wire.Report || h.Code != wire.OK {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if h.Timeline > p.timeline {
		p.timeline = h.Timeline
		p.step = 0
	}
	if h.Timeline == p.timeline {
		p.step = max(p.step, wire.ProgressOf(h).Hi)
	}
}

// in returns the step that was reached in a timeline, or 0 if it is unknown.
func (p *localProgress) in(timeline uint64) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if timeline != p.timeline {
		return 0
	}
	return p.step
}
