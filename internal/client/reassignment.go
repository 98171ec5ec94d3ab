package client

import (
	"time"

	"tributary/comm/wire"
)

// reassignmentPatience is how long an announcement of the coordinator holds. Its beacons repeat it.
const reassignmentPatience = time.Second

// reassignment is the coordinator's announcement that a further worker gets ranks before a step. The parameters of that
// step may arrive before the decision, and an application computes all ranks that it has been given.
type reassignment struct {
	step, view uint64
	until      time.Duration
}

// noteReassignment records the announcement in the coordinator's message m, if it has one.
func (rs *rankSet) noteReassignment(m *wire.Message) {
	if step := wire.ReassignmentOf(&m.Header).Step; step != 0 {
		rs.reassignment = reassignment{step, m.View, rs.now + reassignmentPatience}
	}
}

// awaitsReassignment reports whether a step should begin only under the next rank assignment.
func (rs *rankSet) awaitsReassignment(step uint64) bool {
	return len(rs.served) > 1 && rs.expectsReassignment() && rs.reassignment.step == step
}

// expectsReassignment reports whether the latest announcement still holds.
func (rs *rankSet) expectsReassignment() bool {
	return rs.reassignment.view == rs.led.View && rs.now < rs.reassignment.until
}

// wantAnnounced lets a worker without ranks pull the parameters of the announced step, so that it can begin that step
// together with the others. A pull that the shards refuse is not repeated.
func (p *pulls) wantAnnounced() {
	if len(p.ranks.served) > 0 || !p.ranks.expectsReassignment() {
		return
	}
	step := p.ranks.reassignment.step
	if v := &p.vers[step%uint64(len(p.vers))]; v.v < step && !v.isLent() && step < p.plan.Steps {
		p.assign(v, step, true)
	}
}
