package direct

import (
	"net"
	"runtime"
)

// Cutting a chunk costs system calls and wake-ups for every piece. That pays if the network limits one socket, or if
// further cores can take the pieces. On a machine with at most fewCores, the processors may be the limit instead.
const (
	fewCores = 4
	// A write that leaves a backlog adds backlogScore, and any other subtracts 1. So stripes are cut while more than about
	// a quarter of the writes leave one.
	backlogScore = 3
	neededScore  = 12
	mostScore    = 64
)

func hasFewCores() bool { return runtime.GOMAXPROCS(0) <= fewCores }

// needMeter finds out whether a fast stream gains from more than one socket.
type needMeter struct {
	always bool
	score  int
}

func newNeedMeter() needMeter { return needMeter{always: !seesBacklog || !hasFewCores()} }

func (m *needMeter) needed() bool { return m.always || m.score >= neededScore }

// observe looks at a socket that has just been written.
func (m *needMeter) observe(nc net.Conn) {
	if !m.always {
		m.count(backlogOf(belowTLS(nc).(*progressConn).Conn).unsent > 0)
	}
}

func (m *needMeter) count(leftBacklog bool) {
	if leftBacklog {
		m.score = min(m.score+backlogScore, mostScore)
	} else {
		m.score = max(m.score-1, 0)
	}
}
