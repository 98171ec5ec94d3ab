package coord

import (
	"cmp"
	"fmt"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
	"tributary/internal/server/roster"
)

// core is the state that all parts of a coordinator share: the configuration, the decisions, the clock and the output.
type core struct {
	cfg            Config
	led            ledger.Follower
	outs           []Out
	halt           string        // why the job must halt, until that is decided
	awake          time.Duration // time of the latest call
	excusedAt      time.Duration // when the latest excused time ended; 0: there was none
	started        time.Duration // when this coordinator began to wait for workers and servers
	vacantSince    time.Duration // when the previous coordinator's server fell silent
	resumed        bool          // this coordinator has been asked to resume the job
	listener       roster.Listener
	disconnectedAt time.Duration           // when the broker became unreachable; 0: it is reachable
	joined         time.Duration           // when the broker became reachable again
	serves         map[ledger.Member][]int // cached ranks of each worker in assignment number servesIn
	holders        map[string]bool         // the names of these workers
	servesIn       uint64
}

func newCore(cfg Config, now time.Duration) core {
	cfg.Phases = max(1, cfg.Phases)
	cfg.RepairPatience = cmp.Or(cfg.RepairPatience, repairPatience)
	c := core{cfg: cfg, awake: now, started: now, vacantSince: now - cfg.Silent, listener: roster.NewListener(cfg.Echo, now)}
	c.led.Keep = cfg.Checkpoints
	c.led.Recent = cfg.Recent()
	c.led.Numerics = cfg.Submitted
	return c
}

// advance sets the clock to now. It returns the excused time since the last call, in which the coordinator could not
// receive from its peers.
func (c *core) advance(idle bool, now time.Duration) (excused time.Duration) {
	c.awake = now
	excused = c.listener.Advance(c.disconnectedAt == 0 && !idle, now)
	if excused != 0 {
		c.excusedAt = now
		c.postpone(&c.started, excused)
		c.postpone(&c.vacantSince, excused)
	}
	return excused
}

// catchesUp reports whether excused time has just ended, so that heartbeats from that time may still be unread.
func (c *core) catchesUp(now time.Duration) bool {
	return c.excusedAt != 0 && now-c.excusedAt < roster.BeatEvery
}

// postpone moves the start of a timeout ahead by the excused time, but not into the future.
func (c *core) postpone(start *time.Duration, excused time.Duration) {
	*start = min(*start+excused, c.awake)
}

// restartWaits gives workers and servers as much time to report as they have when a coordinator starts.
func (c *core) restartWaits(now time.Duration) { c.started = now }

// noteResume makes the coordinator wait for workers and servers that start again.
func (c *core) noteResume(now time.Duration) {
	c.resumed = true
	c.restartWaits(now)
}

// requestHalt asks for the job to be halted, and reports whether this is the first reason for that.
func (c *core) requestHalt(why string) bool {
	if c.halt != "" || c.led.Halted {
		return false
	}
	c.halt = why
	return true
}

func (c *core) clearHalt() { c.halt = "" }

// output adds an action to those that the current call returns.
func (c *core) output(o Out) { c.outs = append(c.outs, o) }

func (c *core) header(k wire.Kind) wire.Header {
	return wire.Header{Kind: k, Job: c.cfg.Job, Submission: c.cfg.Submission, Timeline: c.led.Timeline, View: c.led.View}
}

func (c *core) note(format string, args ...any) {
	c.output(Out{Kind: Note, Text: fmt.Sprintf(format, args...)})
}

func (c *core) emit(kind watch.EventKind, step uint64, format string, args ...any) {
	c.output(Out{Kind: NoteEvent, Event: watch.Event{Step: c.cfg.Progress(step), Kind: kind, Text: fmt.Sprintf(format, args...)}})
}

func (c *core) announcement(d *ledger.Decision) Out {
	h := c.header(wire.News)
	h.Seq = d.N
	return Out{Kind: ToAll, H: h, Tail: d.Encode()}
}

// refuse rejects a worker's request with an error code, a retry delay and a reason.
func (c *core) refuse(m *wire.Message, code wire.Code, retryMillis uint32, why string) {
	h := c.header(wire.Welcome)
	h.Worker = m.Worker
	h.Seq = m.Seq
	h.Code = code
	h.RetryMillis = retryMillis
	h.Text = why
	h.Known = c.led.N
	c.output(Out{Kind: ToWorker, Worker: m.Worker, H: h})
}

// turnAway tells a worker's process that it must wait or join again. Unlike a refusal, the reply names no decision.
func (c *core) turnAway(name string, nonce uint64, code wire.Code, retryMillis uint32, why string) {
	h := c.header(wire.Welcome)
	h.Worker = name
	h.Seq = nonce
	h.Code = code
	h.RetryMillis = retryMillis
	h.Text = why
	c.output(Out{Kind: ToWorker, Worker: name, H: h})
}
