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
		w.seen, w.alive, w.left, w.inc = now, true, false, max(w.inc, m.Incarnation)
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
		c.outs = append(c.outs, Out{Kind: Enlist, Worker: m.Worker, Nonce: m.Seq})
	}
}

// refuse rejects a worker's request with an error code, a retry delay and a reason.
func (c *Coordinator) refuse(m *wire.Message, code wire.Code, retryMillis uint32, why string) {
	h := c.header(wire.Welcome)
	h.Worker, h.Seq, h.Code, h.RetryMillis, h.Text = m.Worker, m.Seq, code, retryMillis, why
	h.Known = c.led.N
	c.outs = append(c.outs, Out{Kind: ToWorker, Worker: m.Worker, H: h})
}

// Enlisted gives the coordinator the result of an [Enlist]: the incarnation number that the store allocated to the
// joining worker. 0 means that the write failed, and the worker will ask again.
func (c *Coordinator) Enlisted(name string, nonce, inc uint64, now time.Duration) []Out {
	c.outs = c.outs[:0]
	delete(c.enlist, name)
	if inc != 0 {
		c.unstored = ""
	} else if c.unstored != "" {
		h := c.header(wire.Welcome)
		h.Worker, h.Seq, h.Code, h.RetryMillis, h.Text = name, nonce, wire.ErrBusy, 500, "waiting to join: "+c.unstored
		c.outs = append(c.outs, Out{Kind: ToWorker, Worker: name, H: h})
	}
	if w := c.workers[name]; w != nil && w.nonce == nonce && !w.left && inc != 0 {
		w.inc, w.alive, w.seen = max(w.inc, inc), true, now
		c.moves++
		w.since, w.ready = c.led.N, c.led.N == 0
		c.note("worker %s joined (process number %d)", name, w.inc)
		c.welcome(w)
		c.decide(now)
	}
	return c.outs
}

func (c *Coordinator) welcome(w *worker) {
	h := c.header(wire.Welcome)
	h.Worker, h.Seq, h.Incarnation, h.Known, h.Text = w.name, w.nonce, w.inc, c.led.N, protocol.OwnVersions().String()
	c.outs = append(c.outs, Out{Kind: ToWorker, Worker: w.name, H: h, Tail: c.cfg.Spec})
}

func (c *Coordinator) beat(m *wire.Message, now time.Duration) {
	if err := c.checkKnowsUneven(m); err != nil { // The worker joined before the job had such a checkpoint.
		c.refuse(m, wire.ErrForbidden, 0, err.Error())
		return
	}
	w := c.workers[m.Worker]
	if w == nil {
		w = c.adopt(m, now)
	}
	if w != nil && w.nonce == m.Seq && w.left {
		return
	}
	if w != nil && w.nonce == m.Seq && w.inc != 0 {
		defer func(was worker) {
			if was.seen = w.seen; was != *w {
				c.moves++
			}
		}(*w)
		// Another coordinator, which does not know that it was replaced, may also have allocated an incarnation to this
		// process. The higher one counts.
		w.inc = max(w.inc, m.Incarnation)
		if m.Incarnation < w.inc {
			c.welcome(w)
		}
		c.led.NoteExists(m.Known)
		w.ready = w.ready || m.Known >= w.since
		if c.clients != nil {
			c.clients.heartbeat(w, m)
		}
	} else {
		// The worker had no rank when this coordinator started, or was replaced, so it must join again.
		h := c.header(wire.Welcome)
		h.Worker, h.Seq, h.Code = m.Worker, m.Seq, wire.ErrStaleInc
		c.outs = append(c.outs, Out{Kind: ToWorker, Worker: m.Worker, H: h})
		return
	}
	if !w.alive {
		c.note("worker %s is back", w.name)
	}
	w.seen, w.alive = now, true
	if k := slices.IndexFunc(c.shards, func(s shardInfo) bool { return s.disk != "" }); k >= 0 && !c.led.Halted {
		h := c.header(wire.Welcome) // The worker would otherwise report only the symptoms.
		h.Worker, h.Seq, h.Code, h.Text = m.Worker, m.Seq, wire.ErrBusy, "waiting for "+c.shards[k].disk
		c.outs = append(c.outs, Out{Kind: ToWorker, Worker: m.Worker, H: h})
	}
}

// enter registers w, replacing any worker of the same name.
func (c *Coordinator) enter(w *worker) {
	i, known := slices.BinarySearchFunc(c.order, w.name, func(x *worker, name string) int { return strings.Compare(x.name, name) })
	if !known {
		c.order = slices.Insert(c.order, i, w)
	}
	c.workers[w.name], c.order[i] = w, w
	c.moves++
}

// leave records that a worker has left voluntarily.
func (c *Coordinator) leave(m *wire.Message) {
	if w := c.workers[m.Worker]; w != nil && w.nonce == m.Seq && !w.left {
		w.alive, w.left = false, true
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
func (c *Coordinator) HasWorkers() bool {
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
