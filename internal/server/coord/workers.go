package coord

import (
	"slices"
	"strings"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
)

// workerSet is the part of a coordinator that knows which workers have joined, and which of them are alive.
type workerSet struct {
	*core

	byName  map[string]*worker
	order   []*worker       // the workers, by name
	enlist  map[string]bool // the workers whose incarnations the store is writing
	moves   uint64          // counts the workers' joins, departures and state changes
	viewed  uint64          // value of moves when the rank assignment was last found to be current
	delayed uint64          // value of moves when a new assignment was last left for the next step

	delayedAt time.Duration // when the present assignment first had to change; 0: it is current
	recent    stepViews     // of the latest step in which the assignment changed

	lostAt time.Duration // when a worker was last lost or restarted; 0: never. Only the status uses it.

	timeouts []stepTimeout // the latest ones, the oldest first
	brokers  brokerSet
}

func newWorkerSet(c *core) *workerSet {
	return &workerSet{core: c, byName: map[string]*worker{}, enlist: map[string]bool{},
		brokers: brokerSet{heard: map[string]time.Duration{}}}
}

type worker struct {
	name  string
	nonce uint64
	inc   uint64
	seen  time.Duration
	// arrived is when the first process of this name asked to join. Only the status uses it.
	arrived time.Duration
	alive   bool
	left    bool // it announced that it left, so later heartbeats are stale
	// ready is true once the worker has caught up with the decisions that existed when it joined. Until then it would
	// delay any ranks assigned to it.
	ready bool
	since uint64 // number of decisions when it joined
	nodes nodeReport
	// client is true if the worker is ready to train as a registered client, with the number asksFor, or any if that is −1.
	client  bool
	asksFor int
	session string // its public session key, in a job with a secure sum
	// mutedUntil is the time until which its heartbeats do not make it a client, because its file was revoked.
	mutedUntil time.Duration

	processes string // those that share it; see [wire.ParseProcesses]
	// parallel is the most processes that have shared it, and so the number of ranks that it computes at once.
	parallel int
	uplink   wire.Uplink
	// unreachable names the servers to which it cannot connect.
	unreachable string
}

// sender returns the worker process that m names.
func sender(m *wire.Message) ledger.Member {
	return ledger.Member{Worker: m.Worker, Incarnation: m.Incarnation}
}

// knowsSender reports whether m comes from the current process of a worker.
func (ws *workerSet) knowsSender(m *wire.Message) bool {
	w := ws.byName[m.Worker]
	return w != nil && w.inc == m.Incarnation
}

// delay extends the workers' timeouts by the excused time.
func (ws *workerSet) delay(excused time.Duration) {
	for _, w := range ws.order {
		ws.postpone(&w.seen, excused)
		ws.postpone(&w.arrived, excused)
	}
}

// noteChange makes the coordinator review the rank assignment.
func (ws *workerSet) noteChange() { ws.moves++ }

// markViewed records that the rank assignment suits the workers as they are now.
func (ws *workerSet) markViewed() {
	ws.viewed = ws.moves
	ws.delayedAt = 0
}

// markDelayed records that the workers as they are now need another rank assignment, which may wait.
func (ws *workerSet) markDelayed(now time.Duration) {
	ws.delayed = ws.moves
	if ws.delayedAt == 0 {
		ws.delayedAt = max(now, 1)
	}
}

// enter registers w, replacing any worker of the same name.
func (ws *workerSet) enter(w *worker) {
	i, known := slices.BinarySearchFunc(ws.order, w.name, func(x *worker, name string) int { return strings.Compare(x.name, name) })
	if known {
		w.arrived, ws.lostAt = ws.order[i].arrived, ws.awake
	} else {
		w.arrived = ws.awake
		ws.order = slices.Insert(ws.order, i, w)
	}
	ws.byName[w.name] = w
	ws.order[i] = w
	ws.moves++
}

// leave records that a worker has left voluntarily.
func (ws *workerSet) leave(m *wire.Message) {
	if w := ws.byName[m.Worker]; w != nil && w.nonce == m.Seq && !w.left {
		w.alive = false
		w.left = true
		ws.moves++
		ws.note("worker %s left", w.name)
	}
}

// mute gives up on the named client, and keeps its heartbeats from making it a client until the given time.
func (ws *workerSet) mute(name string, until time.Duration) {
	if w := ws.byName[name]; w != nil {
		w.alive = false
		w.client = false
		w.mutedUntil = until
		ws.moves++
	}
}

// timedOut reports whether a worker has been silent for too long. A short timeout can pass before a dead connection is
// noticed, so the connection must also have delivered something late in that time.
func (ws *workerSet) timedOut(w *worker, now time.Duration) bool {
	return now-w.seen > ws.cfg.WorkerTimeout && ws.listener.WorkedAfter(w.seen+ws.cfg.WorkerTimeout/2)
}

// expire gives up on the workers that have been silent for too long.
func (ws *workerSet) expire(now time.Duration) {
	for _, w := range ws.order {
		if w.alive && ws.timedOut(w, now) && !ws.mayBeMoving(w.uplink, w.seen, now) {
			w.alive = false
			ws.lostAt = now
			ws.moves++
			ws.note("worker %s is silent for %v and counts as lost", w.name, (now - w.seen).Round(time.Millisecond))
		}
	}
}

// lostFor is how long a lost worker without ranks remains listed in the status.
const lostFor = 5 * time.Minute

// forget removes the workers that have left or have long been lost, and have no ranks. One that returns must join
// again.
func (ws *workerSet) forget(now time.Duration) {
	gone := func(w *worker) bool { return !w.alive && (w.left || now-w.seen > lostFor) && !ws.holds(w.name) }
	for _, w := range ws.order {
		if gone(w) {
			delete(ws.byName, w.name)
		}
	}
	ws.order = slices.DeleteFunc(ws.order, gone)
}

func (ws *workerSet) anyAlive() bool {
	return slices.ContainsFunc(ws.order, func(w *worker) bool { return w.alive })
}

func (ws *workerSet) alive() []ledger.Member {
	var ms []ledger.Member
	for _, w := range ws.order {
		if w.alive && w.ready {
			ms = append(ms, ledger.Member{Worker: w.name, Incarnation: w.inc})
		}
	}
	return ms
}

func (ws *workerSet) lives(worker string) bool {
	w := ws.byName[worker]
	return w != nil && w.alive
}

// incarnations returns the sum of the workers' incarnations, which changes whenever the store allots one.
func (ws *workerSet) incarnations() (sum uint64) {
	for _, w := range ws.order {
		sum += w.inc
	}
	return sum
}
