package coord

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"tributary/comm/wire"
	"tributary/ledger"
	"tributary/protocol"
)

type worker struct {
	name  string
	nonce uint64
	inc   uint64
	seen  time.Duration
	alive bool
	left  bool // it announced that it left, so later heartbeats are stale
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
}

// join handles a worker's request to join. A repeated request from the same process (the same nonce) gets the same
// reply. The name of a live worker is refused to another process unless Replace is set. A request without a nonce only
// asks for the job's record.
func (c *Coordinator) join(m *wire.Message, now time.Duration) {
	w := c.workers[m.Worker]
	if m.Worker == "" {
		return
	}
	if err := c.checkVersions(m); err != nil {
		c.note("worker %s cannot join: %v", m.Worker, err)
		c.refuse(m, wire.ErrForbidden, 0, err.Error())
		return
	}
	switch _, recordOnly := wire.RecordOnlyOf(&m.Header); {
	case recordOnly:
		c.welcome(&worker{name: m.Worker})
		return
	case w != nil && w.nonce == m.Seq && w.inc != 0:
		w.seen = now
		w.alive = true
		w.left = false
		w.inc = max(w.inc, m.Incarnation)
		c.moves++
		c.welcome(w)
		return
	case w != nil && w.nonce == m.Seq:
		w.seen = now
	case w != nil && w.alive && m.Replace == 0:
		c.refuse(m, wire.ErrNameInUse, 500, fmt.Sprintf("another live process is worker %q; stop it, choose another name, or replace it", m.Worker))
		return
	default:
		w = &worker{name: m.Worker, nonce: m.Seq, seen: now}
		c.enter(w)
	}
	if !c.enlist[m.Worker] {
		c.enlist[m.Worker] = true
		c.output(Out{Kind: Enlist, Worker: m.Worker, Nonce: m.Seq})
	}
}

// Enlisted gives the coordinator the result of an [Enlist]: the incarnation number that the store allocated to the
// joining worker. 0 means that the write failed, and the worker will ask again.
func (c *Coordinator) Enlisted(name string, nonce, inc uint64, now time.Duration) []Out {
	c.outs = c.outs[:0]
	if inc != 0 {
		c.store.setUnstored("")
	} else if c.store.unstored != "" {
		c.turnAway(name, nonce, wire.ErrBusy, 500, "waiting to join: "+c.store.unstored)
	}
	if c.admit(name, nonce, inc, now) {
		c.decide(now)
	}
	return c.outs
}

// admit completes a join with the incarnation that the store has allotted, or 0 if the write failed. It reports whether
// the worker has joined.
func (c *Coordinator) admit(name string, nonce, inc uint64, now time.Duration) bool {
	delete(c.enlist, name)
	w := c.workers[name]
	if w == nil || w.nonce != nonce || w.left || inc == 0 {
		return false
	}
	w.inc = max(w.inc, inc)
	w.alive = true
	w.seen = now
	w.since = c.led.N
	w.ready = c.led.N == 0
	c.moves++
	c.note("worker %s joined (process number %d)", name, w.inc)
	c.welcome(w)
	return true
}

func (c *Coordinator) welcome(w *worker) {
	h := c.header(wire.Welcome)
	h.Worker = w.name
	h.Seq = w.nonce
	h.Incarnation = w.inc
	h.Known = c.led.N
	h.Text = protocol.OwnVersions().String()
	c.output(Out{Kind: ToWorker, Worker: w.name, H: h, Tail: c.cfg.Spec})
}

// handleBeat processes a worker's heartbeat.
func (c *Coordinator) handleBeat(m *wire.Message, now time.Duration) {
	w := c.acceptBeat(m, now)
	if w == nil {
		return
	}
	if c.clients != nil {
		c.observeClient(w, m, c.clients.refusal)
	}
	c.markAlive(w, now)
	if k := c.firstAtDisk(); k >= 0 && !c.led.Halted { // The worker would otherwise report only the symptoms.
		c.turnAway(m.Worker, m.Seq, wire.ErrBusy, 0, "waiting for "+c.shards[k].disk)
	}
}

// acceptBeat records what the sender of heartbeat m knows, and returns that worker. It returns nil if the sender is not
// a member of the job.
func (c *Coordinator) acceptBeat(m *wire.Message, now time.Duration) *worker {
	if err := c.checkKnowsUneven(m); err != nil { // The worker joined before the job had such a checkpoint.
		c.refuse(m, wire.ErrForbidden, 0, err.Error())
		return nil
	}
	w := c.workers[m.Worker]
	if w == nil {
		w = c.adopt(m, now)
	}
	known := w != nil && w.nonce == m.Seq
	if known && w.left {
		return nil
	}
	if !known || w.inc == 0 {
		// The worker had no rank when this coordinator started, or was replaced, so it must join again.
		c.turnAway(m.Worker, m.Seq, wire.ErrStaleInc, 0, "")
		return nil
	}
	// Another coordinator, which does not know that it was replaced, may also have allocated an incarnation to this
	// process. The higher one counts.
	if m.Incarnation > w.inc {
		w.inc = m.Incarnation
		c.moves++
	} else if m.Incarnation < w.inc {
		c.welcome(w)
	}
	c.led.NoteExists(m.Known)
	if !w.ready && m.Known >= w.since {
		w.ready = true
		c.moves++
	}
	return w
}

// observeClient notes whether the worker that sent heartbeat m is ready to train as a registered client. It refuses the
// worker if refusal returns a reason.
func (c *Coordinator) observeClient(w *worker, m *wire.Message, refusal func(*worker) string) {
	was, r := *w, wire.RegistrationOf(&m.Header)
	w.session = m.SessionKey
	w.asksFor = r.Number
	w.client = r.Ready && c.awake >= w.mutedUntil
	if w.client {
		if why := refusal(w); why != "" {
			c.note("worker %s cannot register: %s", w.name, why)
			c.refuse(m, wire.ErrForbidden, 0, why)
			w.client = false
		}
	}
	if *w != was {
		c.moves++
	}
}

// markAlive records that w has sent a heartbeat.
func (c *Coordinator) markAlive(w *worker, now time.Duration) {
	w.seen = now
	if !w.alive {
		w.alive = true
		c.moves++
		c.note("worker %s is back", w.name)
	}
}

// enter registers w, replacing any worker of the same name.
func (c *Coordinator) enter(w *worker) {
	i, known := slices.BinarySearchFunc(c.order, w.name, func(x *worker, name string) int { return strings.Compare(x.name, name) })
	if !known {
		c.order = slices.Insert(c.order, i, w)
	}
	c.workers[w.name] = w
	c.order[i] = w
	c.moves++
}

// leave records that a worker has left voluntarily.
func (c *Coordinator) leave(m *wire.Message) {
	if w := c.workers[m.Worker]; w != nil && w.nonce == m.Seq && !w.left {
		w.alive = false
		w.left = true
		c.moves++
		c.note("worker %s left", w.name)
	}
}

// lostFor is how long a lost worker without ranks remains listed in the status.
const lostFor = 5 * time.Minute

// forget removes the workers that have left or have long been lost, and have no ranks. One that returns must join
// again.
func (c *Coordinator) forget(now time.Duration) {
	gone := func(w *worker) bool { return !w.alive && (w.left || now-w.seen > lostFor) && !c.holds(w.name) }
	for _, w := range c.order {
		if gone(w) {
			delete(c.workers, w.name)
		}
	}
	c.order = slices.DeleteFunc(c.order, gone)
}

// HasWorkers reports whether some worker is alive.
func (c *Coordinator) HasWorkers() bool { return c.anyAlive() }

func (c *Coordinator) anyAlive() bool {
	return slices.ContainsFunc(c.order, func(w *worker) bool { return w.alive })
}

func (c *Coordinator) alive() []ledger.Member {
	var ms []ledger.Member
	for _, w := range c.order {
		if w.alive && w.ready {
			ms = append(ms, ledger.Member{Worker: w.name, Incarnation: w.inc})
		}
	}
	return ms
}

// sender returns the worker process that m names.
func sender(m *wire.Message) ledger.Member {
	return ledger.Member{Worker: m.Worker, Incarnation: m.Incarnation}
}

// knowsSender reports whether m comes from the current process of a worker.
func (c *Coordinator) knowsSender(m *wire.Message) bool {
	w := c.workers[m.Worker]
	return w != nil && w.inc == m.Incarnation
}

// noteChange makes the coordinator review the rank assignment.
func (c *Coordinator) noteChange() { c.moves++ }

// markViewed records that the rank assignment suits the workers as they are now.
func (c *Coordinator) markViewed() { c.viewed = c.moves }

// expire gives up on the workers that have been silent for too long.
func (c *Coordinator) expire(now time.Duration) {
	for _, w := range c.order {
		if w.alive && c.timedOut(w, now) {
			w.alive = false
			c.moves++
			c.note("worker %s is silent for %v and counts as lost", w.name, (now - w.seen).Round(time.Millisecond))
		}
	}
}

// mute gives up on the named client, and keeps its heartbeats from making it a client until the given time.
func (c *Coordinator) mute(name string, until time.Duration) {
	if w := c.workers[name]; w != nil {
		w.alive = false
		w.client = false
		w.mutedUntil = until
		c.moves++
	}
}

// incarnations returns the sum of the workers' incarnations, which changes whenever the store allots one.
func (c *Coordinator) incarnations() (sum uint64) {
	for _, w := range c.order {
		sum += w.inc
	}
	return sum
}
