package coord

import (
	"cmp"
	"time"

	"tributary/internal/server/roster"
)

// A server may know when its machine will be lost. Its job then finishes the open step before it moves, so that no worker
// drops a batch. But a move that ends too late loses all steps since the latest checkpoint, so the move has priority.

const (
	// moveMargin covers the decisions of a move.
	moveMargin = 3 * time.Second
	// Until a checkpoint has been timed, a server is assumed to save AdamW's state at the speed of a gigabit link.
	assumedBytesPerParameter = 12
	assumedTimePerByte       = 10 * time.Nanosecond
)

// notice returns the time until the first machine is lost whose shards have to move. It returns 0 if there is none, or
// if one of them does not know its time. DiLoCo learners drop no work in a stop, so their job uses no notice.
func (st *stopping) notice(now time.Duration) (shortest time.Duration) {
	if st.cfg.Closing.Fragments > 0 {
		return 0
	}
	for i, node := range st.placement.movingOwners(roster.Exits, now) {
		if left := st.placement.servers.Get(node).Notice; i == 0 || left < shortest {
			shortest = left
		}
	}
	return shortest
}

// noticeAllows reports whether there is a notice within which the job can reach a step and then move.
func (st *stopping) noticeAllows(step uint64, now time.Duration) bool {
	left := st.notice(now)
	return left > 0 && st.shards.timeUntil(step, now)+st.moveTime() < left
}

// noteSaveTime records how long a checkpoint took, including its copies.
func (st *stopping) noteSaveTime(took time.Duration) { st.saveTime = took }

// moveTime estimates how long a move needs a leaving server. It doubles the time of a checkpoint, which varies.
func (st *stopping) moveTime() time.Duration {
	bytes := int64(0)
	if st.cfg.Layout != nil {
		bytes = assumedBytesPerParameter * int64(st.cfg.Layout.P)
	}
	if e := st.shards.embeddings(); e != nil {
		bytes += int64(e.Bytes)
	}
	assumed := time.Duration(bytes/int64(len(st.placement.placed.Servers))) * assumedTimePerByte
	return moveMargin + 2*cmp.Or(st.saveTime, assumed)
}
