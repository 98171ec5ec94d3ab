package client

import (
	"fmt"
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/job/plan"
	"tributary/layout"
	"tributary/measure"
)

// Published has the fields of [tributary/client.Published], which explains them.
type Published struct {
	Params   []uint16
	Step     uint64
	Timeline uint64
	Bytes    int
	Changed  bool
	Ended    bool
}

// SlowLinkError ends an update in which the job has produced deltas faster than they arrived. The next update continues
// the read.
type SlowLinkError struct{ Needed, Measured float64 } // in bytes per second

// Error implements error.
func (e *SlowLinkError) Error() string {
	return fmt.Sprintf("the link is too slow for the job's deltas: they need %s/s, and %s/s arrived",
		measure.FormatBytes(int64(e.Needed)), measure.FormatBytes(int64(e.Measured)))
}

// slowAfter is how long an update lasts at least before it ends with a [SlowLinkError].
const slowAfter = 5 * time.Second

// Follower is the state machine that keeps a copy of the parameters of a job with publish, without joining the job. It
// has no goroutine, clock or network; [Subscription] drives it. Outputs are valid until the next call.
//
// An update probes all shards, and takes their lowest version as its target. Each chunk is then queued, requested or
// ready. A chunk that arrives at a later version moves the target, and the ready chunks are queued again to catch up.
type Follower struct {
	pipe       *plan.Pipeline
	name       string
	submission submissionFilter
	led        ledger.Follower
	codec      wire.DeltaCodec
	held       []wire.HeldChunk // by chunk
	seq        uint64           // the number of the latest request or probe
	last       Published        // the latest complete version; its Params change during a read
	bytes      int              // received since then
	outs       []Out

	// These fields are reset for each timeline.
	timeline     uint64
	ranges       []layout.Range
	target       uint64
	queue, ready []int
	asked        []chunkRequest

	update followerUpdate
}

type chunkRequest struct {
	chunk, shard int
	seq          uint64
}

// followerUpdate is the state of one update.
type followerUpdate struct {
	aiming           bool          // The target is not chosen yet.
	after            uint64        // Only replies to later probes count.
	shards           []shardSample // by shard
	answered         int           // the number of shards that have answered a probe
	known            uint64        // the decisions that they had applied, which show whether the job has ended
	began, advanced  time.Duration // advanced is when the latest chunk arrived.
	probeAt, backoff time.Duration
	received         int
	expected         int // the likely size of the next reply
	err              error
}

// shardSample holds a shard's first answer in an update, and the rate at which it has logged deltas since.
type shardSample struct {
	wire.LogStatus
	answered bool
	at       time.Duration
	rate     float64
}

// NewFollower returns a follower of the job p with the given worker name. Processes that share a name need nonces that
// lie far apart.
func NewFollower(p *plan.Pipeline, name string, nonce uint64) *Follower {
	return &Follower{pipe: p, name: name, seq: nonce, submission: submissionFilter{id: p.Submission},
		held: make([]wire.HeldChunk, p.Layout.Chunks()), last: Published{Params: make([]uint16, p.Layout.P)}}
}

// Begin starts an update, or continues the read of one that did not complete. The driver then calls Handle and Tick until
// [Follower.Result] reports the end.
func (f *Follower) Begin(now time.Duration) []Out {
	f.led.NoteMissing()
	f.restart(now)
	return f.Tick(now)
}

func (f *Follower) restart(now time.Duration) {
	f.update = followerUpdate{aiming: len(f.ready) == len(f.held) || len(f.queue) == len(f.held), after: f.seq, began: now, advanced: now,
		shards: make([]shardSample, len(f.ranges)), probeAt: now, backoff: again, expected: 2 * f.pipe.Layout.ChunkLen}
}

// Tick sends the probes and requests that are due. The driver should call it about every 50 ms.
func (f *Follower) Tick(now time.Duration) []Out {
	f.outs = f.outs[:0]
	u := &f.update
	if now >= u.probeAt {
		u.probeAt, u.backoff = now+u.backoff, min(2*u.backoff, 8*again)
		for k := range f.ranges {
			f.toShard(k).Probe = 1
		}
		f.led.NoteMissing() // An idle job sends no heartbeats.
	}
	if n := f.led.Ask(now, again); n > 0 {
		f.outs = append(f.outs, Out{Shard: -1, H: f.header(wire.AskNews, n)})
	}
	// A quarter of a second's traffic may be in flight, and at least 1 MiB.
	inFlight := max(1<<20, float64(u.received)/max(now-u.began, again).Seconds()/4)
	for window := min(64, max(2, int(inFlight)/u.expected)); !u.aiming && len(f.queue) > 0 && len(f.asked) < window; f.queue = f.queue[1:] {
		c := f.queue[0]
		k := shardOf(f.ranges, c)
		h := f.toShard(k)
		h.Chunk, h.Step = uint32(c), f.target
		f.held[c].Put(h)
		f.asked = append(f.asked, chunkRequest{c, k, h.Seq})
	}
	return f.outs
}

func (f *Follower) header(kind wire.Kind, seq uint64) wire.Header {
	return wire.Header{Kind: kind, Job: f.pipe.Job, Submission: f.submission.id, Worker: f.name, Timeline: f.timeline, Seq: seq}
}

// toShard adds an AskDelta for shard k to the outputs, and returns its header.
func (f *Follower) toShard(k int) *wire.Header {
	f.seq++
	h := f.header(wire.AskDelta, f.seq)
	if h.Shard = uint32(k); k < len(f.led.Epochs) {
		h.Epoch = f.led.Epochs[k]
	}
	f.outs = append(f.outs, Out{Shard: k, H: h})
	return &f.outs[len(f.outs)-1].H
}

// Handle processes a message from the follower's inbox or from the job's decisions, and releases it.
func (f *Follower) Handle(m *wire.Message, now time.Duration) []Out {
	defer m.Release()
	ok, err := f.submission.pass(&m.Header, now)
	switch {
	case err != nil:
		f.update.err = err
	case !ok:
	case m.Kind == wire.News:
		f.handleDecisions(m, now)
	case m.Kind != wire.Delta || m.Timeline != f.timeline || int(m.Shard) >= len(f.ranges):
	case m.Code == wire.ErrForbidden:
		f.update.err = NotPublished(f.pipe.Job)
	case m.Code != wire.OK: // The next probe that succeeds repeats the request.
	case m.Probe != 0:
		f.handleStatus(m, now)
	default:
		f.handleChunk(m, now)
	}
	return f.Tick(now)
}

func (f *Follower) handleDecisions(m *wire.Message, now time.Duration) {
	f.led.NoteExists(m.Seq)
	failovers := f.led.Failovers
	for range f.led.Read(m.Tail) {
	}
	if f.led.Failovers != failovers {
		f.update.probeAt, f.update.backoff = now, again
	}
	if f.led.Timeline == f.timeline {
		return
	}
	// Versions of the new timeline may have other values, so the shards must confirm every chunk.
	f.timeline, f.ranges = f.led.Timeline, f.pipe.Layout.Shards(f.led.Shards(f.pipe.Shards))
	f.target, f.queue, f.ready, f.asked = 0, nil, nil, nil
	for c := range f.held {
		f.queue = append(f.queue, c)
	}
	f.restart(now)
}

// handleStatus handles the reply to a probe. A shard answers in order, so its earlier requests that are still open are lost.
func (f *Follower) handleStatus(m *wire.Message, now time.Duration) {
	u, status := &f.update, wire.LogStatusOf(&m.Header)
	if m.Seq <= u.after || m.Seq > f.seq {
		return
	}
	f.asked = slices.DeleteFunc(f.asked, func(r chunkRequest) bool {
		lost := r.shard == int(m.Shard) && r.seq < m.Seq
		if lost {
			f.queue = slices.Insert(f.queue, 0, r.chunk)
		}
		return lost
	})
	if s := &u.shards[m.Shard]; !s.answered {
		*s = shardSample{LogStatus: status, answered: true, at: now}
		u.answered, u.known = u.answered+1, max(u.known, m.Known)
		f.led.NoteExists(m.Known)
	} else if status.Logged >= s.Logged && now-s.at >= again {
		s.rate = float64(status.Logged-s.Logged) / (now - s.at).Seconds()
	}
	if u.aiming && u.answered == len(u.shards) {
		lowest := status.Lowest
		for _, s := range u.shards {
			lowest = min(lowest, s.Lowest)
		}
		u.aiming = false
		f.aim(lowest)
	}
}

// aim raises the target to version v, if that is later.
func (f *Follower) aim(v uint64) {
	if v > f.target {
		f.target, f.queue, f.ready = v, append(f.queue, f.ready...), f.ready[:0]
	}
}

// handleChunk applies the reply to an open request. A reply that is repeated finds its request closed.
func (f *Follower) handleChunk(m *wire.Message, now time.Duration) {
	i := slices.IndexFunc(f.asked, func(r chunkRequest) bool { return r.seq == m.Seq && r.chunk == int(m.Chunk) })
	if i < 0 {
		return
	}
	f.asked = slices.Delete(f.asked, i, i+1)
	c, u, result := int(m.Chunk), &f.update, wire.ChunkUpdateOf(&m.Header)
	f.bytes, u.received, u.expected = f.bytes+len(m.Tail), u.received+len(m.Tail), max(1, len(m.Tail), u.expected/2)
	r := f.pipe.Layout.Chunk(c)
	x := f.last.Params[r.Lo:r.Hi]
	var err error
	if result.Whole {
		wire.CopyHalves(x, m.Tail)
	} else {
		err = f.codec.Apply(x, m.Tail)
	}
	if err != nil || wire.Checksum(wire.BytesHalf(x)) != result.Checksum {
		f.held[c], f.queue = wire.HeldChunk{}, slices.Insert(f.queue, 0, c)
		return
	}
	f.held[c], u.advanced = wire.HeldChunk{Exists: true, Version: result.Version, Checksum: result.Checksum}, now
	if f.aim(result.Version); result.Version == f.target {
		f.ready = append(f.ready, c)
	} else {
		f.queue = append(f.queue, c)
	}
}

// Result reports whether the update has ended, with a complete version or with an error. After an error, a later update
// continues the read, unless the error wraps [ErrResubmitted].
func (f *Follower) Result(now time.Duration) (p Published, done bool, err error) {
	u, led := &f.update, &f.led
	switch {
	case u.err != nil:
		return p, true, u.err
	case led.Halted && !led.Behind() && now-u.began >= again: // The coordinator had time to report a resume.
		return p, true, fmt.Errorf("%w: %s", ErrHalted, led.Reason)
	case !u.aiming && len(f.ready) == len(f.held) && led.N >= u.known:
		p = Published{Params: f.last.Params, Step: f.pipe.Progress(f.target), Timeline: f.timeline, Bytes: f.bytes}
		p.Changed = p.Bytes > 0 || p.Step != f.last.Step
		p.Ended = (led.Finished || led.AtStop() && !led.Moving) && p.Step >= f.pipe.Progress(led.SavedSteps())
		f.last, f.bytes = p, 0
		return p, true, nil
	case now-u.began >= slowAfter && u.received > 0:
		slow := &SlowLinkError{Measured: float64(u.received) / (now - u.began).Seconds()}
		for _, s := range u.shards {
			slow.Needed += s.rate
		}
		if slow.Needed > slow.Measured {
			return p, true, slow
		}
	}
	return p, false, nil
}

// Waiting describes what the update is waiting for.
func (f *Follower) Waiting() string {
	if k := slices.IndexFunc(f.update.shards, func(s shardSample) bool { return !s.answered }); k >= 0 {
		return fmt.Sprintf("waiting for shard %d", k)
	}
	if f.led.N > 0 && f.timeline == 0 {
		return "waiting for the job to start"
	}
	if len(f.asked) == 0 {
		return "waiting for the job's coordinator"
	}
	return fmt.Sprintf("%d of %d chunks are at version %d after %s; waiting for shard %d",
		len(f.ready), len(f.held), f.pipe.Progress(f.target), measure.FormatBytes(int64(f.bytes)), f.asked[0].shard)
}
