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
	r := rs.reassignment
	return len(rs.served) > 1 && r.step == step && r.view == rs.led.View && rs.now < r.until
}
