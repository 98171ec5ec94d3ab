// Package faults runs a whole job (the real shards, coordinator, placement and worker protocol) in one process, in
// virtual time, on one single-threaded event loop seeded from one number (docs/internals/architecture.md, C20).
//
// A seed determines a [Plan]: a small job and its faults. Messages are lost, duplicated, delayed and reordered. Nodes
// are partitioned, in one direction or both, and paused. Brokers fall silent, and clocks differ. Workers crash, leave,
// join late and are replaced by a second process with their name. Servers crash, restart from their last checkpoint,
// and keep running beside their successor for a while. They also join, leave, stay away and lose their folders, so that
// shards and coordinators move. An operator stops and moves jobs whose workers are absent or hang (operator.go).
//
// Unfinished checkpoints are torn, recorded ones are damaged, and disks are unavailable for a while. A compare-and-set
// fails, succeeds without a reply, or arrives late. The store is lost, or restored from a backup. For half of the
// seeds, shards have backup replicas, which take over, are removed and are repaired (failover.go). Where a job's
// settings allow, half of the jobs get embedding tables (tables.go), and half get followers (followers.go).
//
// Shards, coordinator and workers are built from a job's record by the same code as on a cluster (record.go).
//
// The guarantees are audited while the job runs (audit.go). Every step must commit with exactly the right
// contributions, every acknowledged push must be in the model, and no recorded checkpoint may be lost. Every number
// that is published, saved or given to a worker must be bitwise identical to that of a run without faults. When the
// faults have ended, the job must make progress, or the simulation fails.
//
// [Run] runs one seed, and [Range] runs many on all cores. A run reads no clock, starts no goroutine and iterates over
// no map where the order matters. A seed therefore replays exactly: its trace has the same hash every time.
//
// The drivers around the state machines (goroutines, connections, files) are not simulated. Checksums turn a damaged
// message into a lost one, so damage is simulated only for parameters that are received directly into the worker's
// memory, and for messages to backups and followers.
//
// The package's API may change.
package faults

import (
	"fmt"
	"io"
	"time"

	"tributary/comm/wire"
	"tributary/internal/base/rng"
	"tributary/internal/core/ledger"
	"tributary/internal/server/place"
	"tributary/job/plan"
	"tributary/layout"
)

// event is an action at a virtual time. Ties are broken by a seeded number and then by the order of creation, so a seed
// replays exactly.
type event struct {
	at  time.Duration
	tie uint32
	n   uint64
	do  func()
}

func (a *event) before(b *event) bool {
	if a.at != b.at {
		return a.at < b.at
	}
	if a.tie != b.tie {
		return a.tie < b.tie
	}
	return a.n < b.n
}

// queue is a binary heap of events.
type queue []event

func (q *queue) push(e event) {
	h := append(*q, e)
	*q = h
	for i := len(h) - 1; i > 0; {
		up := (i - 1) / 2
		if !h[i].before(&h[up]) {
			return
		}
		h[i], h[up] = h[up], h[i]
		i = up
	}
}

func (q *queue) pop() event {
	h := *q
	first, n := h[0], len(h)-1
	h[0], h[n] = h[n], event{}
	h = h[:n]
	*q = h
	for i := 0; ; {
		least := i
		for c := 2*i + 1; c <= 2*i+2 && c < n; c++ {
			if h[c].before(&h[least]) {
				least = c
			}
		}
		if least == i {
			return first
		}
		h[i], h[least] = h[least], h[i]
		i = least
	}
}

// world is the state of one simulated run.
type world struct {
	prefixes int // how often workers have pushed the first part of a gradient early (prefix.go)

	plan  Plan
	key   rng.Key
	draws uint64
	now   time.Duration
	moved time.Duration // when the job last made progress: a shard logged an entry, or a DiLoCo round committed
	n     uint64
	queue queue
	hash  uint64
	trace io.Writer                         // nil: no readable trace
	watch func(from string, h *wire.Header) // if not nil, it is called for every message that is sent
	meter meter                             // nil unless the run is measured

	spec            []byte         // the job's record
	pipe            *plan.Pipeline // the compiled job
	layout          *layout.Layout
	ranges          []layout.Range // chunks of each shard
	servers         []*serverNode
	workers         []*workerNode
	followers       []*follower
	followed        followAudit
	owners          []string // by shard, the server that owned it when the job was submitted
	coordinator     string
	auth            authority
	audit           audit
	replay          *replay       // audits a DiLoCo job by replaying its decisions
	silentUntil     time.Duration // Until this time, the job's only NATS broker delivers no messages.
	memory          memory        // simulates the shared memory between servers and workers
	detours         detours
	severed         map[[2]string]time.Duration // by sender and receiver, when a broken replication stream recovers
	strikes         strikes
	handoverStrikes handoverStrikes
	stopped         bool // The job has stopped at an operator's request.
	resumed         bool // The job was resumed after the operator had stopped it.
	study           study
	failed          bool // The job has halted because a round failed repeatedly.
	operating       bool // An operator's command is under way.
	fault           string
	counts          Counts
}

func newWorld(p Plan, g *golden, trace io.Writer) (*world, error) {
	w := &world{plan: p, key: rng.New(p.Seed, "world"), hash: fnvOffset, trace: trace, memory: memory{}, severed: map[[2]string]time.Duration{}}
	if err := w.compile(); err != nil {
		return nil, fmt.Errorf("plan: %w", err)
	}
	w.layout, w.plan.Shards = w.pipe.Layout, w.pipe.Shards
	w.ranges = w.layout.Shards(w.pipe.Shards)
	w.auth.led.Keep = p.Keep
	w.audit.init(w, g)
	if p.DiLoCo.Fragments > 0 {
		w.replay = w.newReplay()
	}
	var names []string
	for i := range p.Servers + p.Moves.Joining {
		n := &serverNode{w: w, name: fmt.Sprintf("ps-%d", i+1), disk: map[ledger.Part][]byte{}, left: map[ledger.Part][]byte{}, seals: map[ledger.Part]uint32{}}
		w.servers, names = append(w.servers, n), append(names, n.name)
	}
	for i := range p.Workers + p.Late {
		w.workers = append(w.workers, &workerNode{w: w, id: i, name: fmt.Sprintf("worker-%d", i+1)})
	}
	names = names[:p.Servers]
	w.owners, w.coordinator = place.Shards(jobName, w.plan.Shards, names, nil), place.Ranked(jobName, place.Coordinator, names)[0]
	if p.First {
		w.putFirst()
	}
	if p.Old {
		w.putHistory()
	}
	w.drawDetours()
	return w, nil
}

// draw returns the next seeded number in [0, 1).
func (w *world) draw() float64 {
	w.draws++
	return w.key.Float64(w.draws)
}

func (w *world) intn(n int) int { return int(w.draw() * float64(n)) }

func (w *world) chance(p float64) bool { return w.draw() < p }

// bad reports whether a fault with probability p happens now. It is always false once the faults have ended.
func (w *world) bad(p float64) bool { return p > 0 && !w.quiet() && w.draw() < p }

func (w *world) between(lo, hi time.Duration) time.Duration {
	return lo + time.Duration(w.draw()*float64(hi-lo))
}

// after schedules do at now+d.
func (w *world) after(d time.Duration, do func()) {
	w.n++
	w.draws++
	w.queue.push(event{at: w.now + d, tie: uint32(w.key.Uint64(w.draws) >> 32), n: w.n, do: do})
}

// quiet reports whether the faults have ended. From then on the job must make progress, or the simulation fails.
func (w *world) quiet() bool { return w.now > w.plan.Faults.Until }

// run processes events until the job has ended, a guarantee is violated, or the deadline passes.
func (w *world) run() { w.runUntil(w.finished) }

// runUntil processes events until done reports true, a guarantee is violated, or the deadline passes.
func (w *world) runUntil(done func() bool) {
	for w.fault == "" && !done() {
		if len(w.queue) == 0 {
			w.fail("nothing left to happen and the job has not ended")
			return
		}
		e := w.queue.pop()
		w.now = e.at
		if w.counts.Events++; w.counts.Events > storm {
			w.fail("%d events, and no end: messages trigger each other in a loop", storm)
			return
		}
		if limit := w.plan.stretch(patience); w.now > max(w.plan.Faults.Until, w.moved)+limit {
			w.fail("a wait has not ended %v after the last fault, or step: %s", limit, w.blame())
			return
		}
		e.do()
	}
}

// patience is how long the job may go without ending or making progress, once the faults have ended. It is long because
// some simulated network links carry only a thousand bytes per second.
const patience = 5 * time.Minute

// stretch adapts the limit of a wait to the plan. With hundreds of batches, the slowest backup makes one checkpoint take
// minutes.
func (p *Plan) stretch(limit time.Duration) time.Duration {
	if p.Memory.Batch == 1 && p.Backups.Lag > 50*time.Millisecond {
		return 6 * limit
	}
	return limit
}

// storm limits the number of events. A run reaches it only if messages trigger each other without end.
const storm = 10_000_000

// finished reports whether the job has ended and all live workers and followers know that it has.
func (w *world) finished() bool {
	led := &w.auth.led
	switch {
	case !w.auth.lost && w.tablesFull():
	case w.auth.lost, led.Halted && w.mayHalt(), w.operating && !led.Halted:
		return false // The simulated operator will resume the job.
	case led.Halted:
		w.fail("the job halted: %s", led.Reason)
		return true
	case led.Finished:
	case led.AtStop() && !led.Moving && (w.resumed || !w.plan.Resume):
	default:
		return false
	}
	for _, n := range w.workers {
		if n.stale != nil && n.stale.up {
			return false
		}
		for _, x := range n.procs {
			if x.session.Err() == nil {
				return false
			}
		}
	}
	return w.followersEnded()
}

// blame describes what each process is waiting for.
func (w *world) blame() string {
	s := fmt.Sprintf("%d decisions, timeline %d; ", w.auth.led.N, w.auth.led.Timeline)
	for _, n := range w.workers {
		for _, x := range n.procs {
			s += fmt.Sprintf("%s: %s [%s]; ", n.name, x.session.Waiting(x.clock()), x.session.Debug())
		}
	}
	for _, x := range w.followers {
		s += fmt.Sprintf("%s has version %d: %s; ", x.name, x.last.Step, x.machine.Waiting())
	}
	for _, n := range w.servers {
		for _, p := range n.procs {
			if p.coord != nil {
				s += fmt.Sprintf("the coordinator on %s: %v; ", p.name, p.coord.Status(p.clock()).WaitingFor)
			}
			for k, sh := range p.shards {
				if sh != nil {
					lo, hi := sh.Shard().Versions()
					led := sh.Shard().Ledger()
					s += fmt.Sprintf("shard %d on %s (%v) at %d..%d (timeline %d, decision %d); ", k, p.name, sh.Role(), lo, hi, led.Timeline, led.N)
				}
			}
		}
	}
	return s
}
