package client

import (
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/job/plan"
	"tributary/layout"
)

// core is the state that all parts of a session share: the job, its decisions, the shards and the outgoing messages.
type core struct {
	cfg        SessionConfig
	plan       *plan.Worker
	led        ledger.Follower
	submission submissionFilter
	inc        uint64 // the incarnation (fencing token); 0 if not joined
	// ranges and heard hold each shard's range of chunks and the time of its last message.
	ranges  []layout.Range
	heard   []time.Duration
	probed  []time.Duration // by shard: the first probe after its last message, if that is later than heard
	seq     uint64
	err     error
	stats   SessionStats
	partial bool // the last message was a part of a version or a lookup that is still incomplete
	outs    []Out
	now     time.Duration

	beaconAt time.Duration // when the coordinator last sent news
}

// beginCall starts a call from the driver: it sets the time, and drops the messages of the previous call.
func (c *core) beginCall(now time.Duration) {
	c.outs = c.outs[:0]
	c.now = now
}

// nextSeq returns a new sequence number, which orders requests and pushes.
func (c *core) nextSeq() uint64 {
	c.seq++
	return c.seq
}

// member returns this process as decisions name it.
func (c *core) member() ledger.Member {
	return ledger.Member{Worker: c.cfg.Worker, Incarnation: c.inc}
}

// hasFragments reports whether the job's workers are DiLoCo learners.
func (c *core) hasFragments() bool { return c.plan.Closing.Fragments > 0 }

// divideChunks recomputes the shards' chunk ranges if the timeline has another number of shards, and reports whether
// it has.
func (c *core) divideChunks() bool {
	if c.plan == nil || len(c.ranges) == c.led.Shards(c.plan.Shards) {
		return false
	}
	c.ranges = c.plan.Layout.Shards(c.led.Shards(c.plan.Shards))
	c.heard = make([]time.Duration, len(c.ranges))
	c.probed = make([]time.Duration, len(c.ranges))
	return true
}

func (c *core) async() bool { return c.plan.Staleness < 0 }

// updateCount converts a protocol step or version v to the number of complete optimizer updates, which users see as the
// step.
func (c *core) updateCount(v uint64) uint64 {
	if c.plan == nil {
		return v
	}
	return v / uint64(max(len(c.plan.Rule.Phases), c.plan.Closing.Fragments)) * max(1, c.plan.Stride)
}

func (c *core) header(k wire.Kind) wire.Header {
	return wire.Header{Kind: k, Job: c.cfg.Job, Submission: c.submission.id, Worker: c.cfg.Worker,
		Incarnation: c.inc, Timeline: c.led.Timeline, View: c.led.View}
}

func (c *core) toCoord(h wire.Header, payload []byte) {
	c.outs = append(c.outs, Out{Shard: -1, H: h, Tail: payload})
}

func (c *core) toShard(k int, h wire.Header, payload []byte) {
	h.Shard = uint32(k)
	if !c.hasFragments() {
		h.Known = c.led.N // a shard that lacks these decisions defers the message
	}
	if k < len(c.led.Epochs) {
		h.Epoch = c.led.Epochs[k]
	}
	if (h.Probe != 0 || h.Kind == wire.AskPush) && c.probed[k] <= c.heard[k] {
		c.probed[k] = c.now
	}
	c.outs = append(c.outs, Out{Shard: k, H: h, Tail: payload})
	c.stats.BytesOut += uint64(len(payload))
}

func (c *core) shardOf(chunk int) int { return shardOf(c.ranges, chunk) }

// fetchDecisions requests missing decisions from the coordinator, if there are any.
func (c *core) fetchDecisions() {
	if n := c.led.Ask(c.now, c.cfg.Retry/2); n > 0 {
		h := c.header(wire.AskNews)
		h.Seq = n
		c.toCoord(h, nil)
	}
}

// back returns the error that reports a rollback to protocol step to.
func (c *core) back(to uint64) *Rewound { return &Rewound{to, c.updateCount(to)} }

// stopsBefore reports whether a decided stop keeps the job from taking a step that it has not taken yet. After a stop in
// place, the slower ranks of an asynchronous job take their remaining steps only when it resumes.
func (c *core) stopsBefore(step uint64) bool {
	return c.led.Stopped && step >= c.led.StopAt || (c.led.StoppedInPlace() || c.led.AtStop()) && c.async()
}
