package coord

import (
	"fmt"
	"strconv"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/protocol"
)

// join handles a worker's request to join. A repeated request from the same process (the same nonce) gets the same
// reply. The name of a live worker is refused to another process unless Replace is set. A request without a nonce only
// asks for the job's record.
func (ws *workerSet) join(m *wire.Message, now time.Duration) {
	w := ws.byName[m.Worker]
	if m.Worker == "" {
		return
	}
	if err := ws.checkVersions(m); err != nil {
		ws.note("worker %s cannot join: %v", m.Worker, err)
		ws.refuse(m, wire.ErrForbidden, 0, err.Error())
		return
	}
	switch _, recordOnly := wire.RecordOnlyOf(&m.Header); {
	case recordOnly:
		ws.welcome(&worker{name: m.Worker})
		return
	case w != nil && w.nonce == m.Seq && w.inc != 0:
		w.seen = now
		w.alive = true
		w.left = false
		w.inc = max(w.inc, m.Incarnation)
		ws.moves++
		ws.welcome(w)
		return
	case w != nil && w.nonce == m.Seq:
		w.seen = now
	case w != nil && w.alive && m.Replace == 0:
		ws.refuse(m, wire.ErrNameInUse, 500, fmt.Sprintf("another live process is worker %q; stop it, choose another name, or replace it", m.Worker))
		return
	default:
		w = &worker{name: m.Worker, nonce: m.Seq, seen: now}
		ws.enter(w)
	}
	if !ws.enlist[m.Worker] {
		ws.enlist[m.Worker] = true
		ws.output(Out{Kind: Enlist, Worker: m.Worker, Nonce: m.Seq})
	}
}

// admit completes a join with the incarnation that the store has allotted, or 0 if the write failed. It reports whether
// the worker has joined.
func (ws *workerSet) admit(name string, nonce, inc uint64, now time.Duration) bool {
	delete(ws.enlist, name)
	w := ws.byName[name]
	if w == nil || w.nonce != nonce || w.left || inc == 0 {
		return false
	}
	w.inc = max(w.inc, inc)
	w.alive = true
	w.seen = now
	w.since = ws.led.N
	w.ready = ws.led.N == 0
	ws.moves++
	ws.note("worker %s joined (process number %d)", name, w.inc)
	ws.welcome(w)
	return true
}

func (ws *workerSet) welcome(w *worker) {
	h := ws.header(wire.Welcome)
	h.Worker = w.name
	h.Seq = w.nonce
	h.Incarnation = w.inc
	h.Known = ws.led.N
	h.Text = protocol.OwnVersions().String()
	ws.output(Out{Kind: ToWorker, Worker: w.name, H: h, Tail: ws.cfg.Spec})
}

// checkVersions returns an error that says what to upgrade if the worker that sent m cannot work on the job.
func (ws *workerSet) checkVersions(m *wire.Message) error {
	return protocol.ReadVersions(m.Text).Check("worker "+m.Worker, "the servers", ws.cfg.Federated)
}

// acceptBeat records what the sender of heartbeat m knows, and returns that worker. It returns nil if the sender is not
// a member of the job.
func (ws *workerSet) acceptBeat(m *wire.Message, now time.Duration) *worker {
	w := ws.byName[m.Worker]
	if w == nil {
		w = ws.adopt(m, now)
	}
	known := w != nil && w.nonce == m.Seq
	if known && w.left {
		return nil
	}
	if !known || w.inc == 0 {
		// The worker had no rank when this coordinator started, or was replaced, so it must join again.
		ws.turnAway(m.Worker, m.Seq, wire.ErrStaleInc, 0, "")
		return nil
	}
	// Another coordinator, which does not know that it was replaced, may also have allocated an incarnation to this
	// process. The higher one counts.
	if m.Incarnation > w.inc {
		w.inc = m.Incarnation
		ws.moves++
	} else if m.Incarnation < w.inc {
		ws.welcome(w)
	}
	ws.led.NoteExists(m.Known)
	if !w.ready && m.Known >= w.since {
		w.ready = true
		ws.moves++
	}
	return w
}

// adopt registers the unknown worker that sent heartbeat m if the rank assignment names it, so that a change of
// coordinator moves no ranks. It returns nil for any other worker, which must join.
func (ws *workerSet) adopt(m *wire.Message, now time.Duration) *worker {
	named := ws.ranksOf()[sender(m)] != nil
	if !named || m.Worker == "" || protocol.ReadVersions(m.Text).Check("", "", ws.cfg.Federated) != nil {
		return nil
	}
	w := &worker{name: m.Worker, nonce: m.Seq, inc: m.Incarnation, seen: now, alive: true, ready: true}
	ws.enter(w)
	return w
}

// observeClient notes whether the worker that sent heartbeat m is ready to train as a registered client. It refuses the
// worker if refusal returns a reason.
func (ws *workerSet) observeClient(w *worker, m *wire.Message, refusal func(*worker) string) {
	was, r := *w, wire.RegistrationOf(&m.Header)
	w.session = m.SessionKey
	w.asksFor = r.Number
	w.client = r.Ready && ws.awake >= w.mutedUntil
	if w.client {
		if why := refusal(w); why != "" {
			ws.note("worker %s cannot register: %s", w.name, why)
			ws.refuse(m, wire.ErrForbidden, 0, why)
			w.client = false
		}
	}
	if *w != was {
		ws.moves++
	}
}

// markAlive records that w has sent a heartbeat.
func (ws *workerSet) markAlive(w *worker, now time.Duration) {
	w.seen = now
	if !w.alive {
		w.alive = true
		ws.moves++
		ws.note("worker %s is back", w.name)
	}
}

// nodeReport is what the latest heartbeat of a decentralized job's worker says about its nodes.
type nodeReport struct {
	timeline uint64
	wire.NodeWait
	advanced time.Duration // when the nodes had last completed a round, or were moving the pieces of a message
}

// observeProcesses records which processes share the sender of the heartbeat m.
func (ws *workerSet) observeProcesses(m *wire.Message) {
	if w := ws.byName[m.Worker]; w != nil && w.nonce == m.Seq && w.processes != m.Processes {
		w.processes = m.Processes
		if count := len(wire.ParseProcesses(m.Processes)); count > w.parallel {
			w.parallel = count
			ws.moves++ // Dividing a bundle may save no time any more.
		}
	}
}

// observeNodes records the report in the heartbeat m.
func (ws *workerSet) observeNodes(m *wire.Message) {
	if w := ws.byName[m.Worker]; ws.cfg.Stride > 0 && w != nil && w.nonce == m.Seq {
		report := nodeReport{m.Timeline, wire.NodeWaitOf(&m.Header), w.nodes.advanced}
		if report.Completed > w.nodes.Completed || report.Round != 0 && report.Waited < reportNeighbourAfter {
			report.advanced = w.seen
		}
		w.nodes = report
	}
}

// observeUnreachable records the servers to which the sender of the heartbeat m cannot connect.
func (ws *workerSet) observeUnreachable(m *wire.Message) {
	const longest = 300
	if w := ws.byName[m.Worker]; w != nil && w.nonce == m.Seq {
		quoted := strconv.Quote(string(m.Tail[:min(len(m.Tail), longest)])) // The text reaches terminals.
		w.unreachable = quoted[1 : len(quoted)-1]
	}
}
