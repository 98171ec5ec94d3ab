package coord

import (
	"fmt"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/protocol"
)

// Handle processes one message, releases it, and returns the resulting actions.
func (c *Coordinator) Handle(m *wire.Message, now time.Duration) []Out {
	c.outs = c.outs[:0]
	c.wake(now)
	c.listener.Received()
	kind, moves := m.Kind, c.workers.moves
	if m.Job == c.cfg.Job {
		c.noteActivity(kind, now)
		c.handle(m, now)
	}
	m.Release()
	routine := kind == wire.Beat || kind == wire.Alive || kind == wire.Waiting || kind == wire.Awaited
	if !routine || c.workers.moves != moves { // A routine message makes no decision due that cannot wait for a tick.
		c.decide(now)
	}
	return c.outs
}

func (c *Coordinator) handle(m *wire.Message, now time.Duration) {
	if m.OtherSubmission(c.cfg.Submission) {
		c.refuseOtherSubmission(m)
		return
	}
	if m.Kind == wire.Serving {
		c.placement.handleBeat(m, now)
		c.workers.observeBroker(m, now)
		return
	}
	if !c.Leads() {
		return
	}
	joins := m.Worker != "" && (m.Kind == wire.Join || m.Kind == wire.AskNews)
	if joins && c.recovery.resume && c.led.Timeline > 0 {
		c.deferJoin(m, now)
		return
	}
	switch m.Kind {
	case wire.Join:
		c.workers.join(m, now)
	case wire.Beat:
		c.handleBeat(m, now)
		c.workers.observeBroker(m, now)
		c.workers.observeProcesses(m)
		c.workers.observeNodes(m)
		c.workers.observeUnreachable(m)
	case wire.Call, wire.Offered:
		if c.learners != nil {
			c.learners.handle(m, now)
		}
	case wire.Answer:
		if c.clients != nil {
			c.clients.handleAnswer(m)
		}
	case wire.TimedOut:
		c.workers.noteTimeout(m, now)
	case wire.Failing:
		c.clients.handleFailing(m, now)
	case wire.Leave:
		c.workers.leave(m)
	case wire.AskNews:
		c.store.sendDecisions(m, c.record)
	case wire.Bad:
		c.handleBad(m)
	case wire.Metric:
		c.handleMetric(m)
	default:
		if int(m.Shard) < len(c.shards.all) {
			c.handleShard(m, now)
		}
	}
}

// refuseOtherSubmission rejects a worker that belongs to another submission of a job with this name. The worker gets no
// ranks, and its reports are ignored.
func (c *Coordinator) refuseOtherSubmission(m *wire.Message) {
	if c.Leads() && m.Worker != "" && (m.Kind == wire.Join || m.Kind == wire.Beat || m.Kind == wire.AskNews) {
		c.refuse(m, wire.ErrUnknownJob, 0, fmt.Sprintf("worker %s belongs to submission %v of job %q, and the servers run submission %v",
			m.Worker, protocol.SubmissionID(m.Submission), m.Job, protocol.SubmissionID(c.cfg.Submission)))
	}
}

// deferJoin tells a worker to retry later if it joins before a resumed job has its new timeline. Otherwise the worker
// would learn that the job has ended.
func (c *Coordinator) deferJoin(m *wire.Message, now time.Duration) {
	if m.Kind != wire.Join {
		return
	}
	why := fmt.Sprintf("waiting for job %q, which is being resumed", c.cfg.Job)
	if w := c.report.waiting(now); w != nil {
		why += " and waits for " + w.Text
	}
	c.turnAway(m.Worker, m.Seq, wire.ErrBusy, 500, why)
}

// handleBeat processes a worker's heartbeat.
func (c *Coordinator) handleBeat(m *wire.Message, now time.Duration) {
	w := c.workers.acceptBeat(m, now)
	if w == nil {
		return
	}
	if c.clients != nil {
		c.workers.observeClient(w, m, c.clients.refusal)
	}
	c.workers.markAlive(w, now)
	if k := c.shards.firstAtDisk(); k >= 0 && !c.led.Halted { // The worker would otherwise report only the symptoms.
		c.turnAway(m.Worker, m.Seq, wire.ErrBusy, 0, "waiting for "+c.shards.all[k].disk)
	} else if c.hiddenCause != "" {
		c.turnAway(m.Worker, m.Seq, wire.ErrBusy, 0, c.hiddenCause)
	}
}

// handleBad halts the job if the worker of a rank reports that it cannot compute a usable gradient.
func (c *Coordinator) handleBad(m *wire.Message) {
	if c.clients != nil && c.cfg.NullBad {
		return // One site must not halt the job. It leaves, and then counts as failed.
	}
	holder, assigned := c.led.Member(int(m.Rank))
	if assigned && holder == sender(m) && m.Timeline == c.led.Timeline {
		c.requestHalt(m.Text)
	}
}

// handleMetric records a value that a worker has measured.
func (c *Coordinator) handleMetric(m *wire.Message) {
	if c.clients != nil && c.cfg.Privacy != nil {
		return // A client's metric has no noise.
	}
	if c.workers.knowsSender(m) && m.Timeline == c.led.Timeline {
		c.output(Out{Kind: NoteStep, Worker: m.Worker, Step: m.Step, Text: m.Text, Losses: []float64{m.Value}})
	}
}

// handleShard processes a message from a shard. If the sender is not the shard's current owner, it only notes how many
// decisions the sender knows.
func (c *Coordinator) handleShard(m *wire.Message, now time.Duration) {
	if m.Kind == wire.Report || m.Kind == wire.Ready {
		c.led.NoteExists(m.Known)
	}
	k := int(m.Shard)
	if m.Epoch != c.shards.all[k].epoch {
		return
	}
	c.placement.touchOwner(k, now)
	if m.Kind != wire.Alive && m.Timeline != c.led.Timeline {
		return
	}
	switch m.Kind {
	case wire.Report:
		c.handleReport(m, now)
		c.placement.timeTakeover(k, now)
	case wire.Staged:
		if c.shards.observeStaged(m) {
			c.rounds.handleArrived(int(m.Rank), now)
		} else if k == 0 {
			c.clients.noteFit(int(m.Rank), m.Step, stagedOf(m))
		}
	case wire.Held:
		c.shards.observeCopySize(m)
		c.stop.handleHeld(m)
	default:
		c.shards.observe(m, now)
	}
}

// handleReport processes a shard's report of its progress, or of what keeps it from running.
func (c *Coordinator) handleReport(m *wire.Message, now time.Duration) {
	switch m.Code {
	case wire.OK:
		if exceeds := c.shards.observeExcess(m); c.shards.observeSameData(m) || exceeds { // A short job may end before the next heartbeat.
			c.sendBeacon(now)
		}
		p := wire.ProgressOf(&m.Header)
		if p.Disk != "" {
			p.Disk = c.report.describeDisk(int(m.Shard)) + " " + p.Disk
		}
		c.shards.observeProgress(m, &p, now)
		c.handovers.observeProgress(m.View, &p, now)
	case wire.ErrGone:
		c.recovery.markDamaged(m)
	case wire.ErrBusy:
		c.shards.observeLoading(m, now)
	default:
		c.requestHalt(m.Text)
	}
}
