package client

import (
	"time"

	"tributary/comm/wire"
	"tributary/ledger"
)

// beginCall starts a call from the driver: it sets the time, and drops the messages of the previous call.
func (s *Session) beginCall(now time.Duration) {
	s.outs = s.outs[:0]
	s.now = now
}

// nextSeq returns a new sequence number, which orders requests and pushes.
func (s *Session) nextSeq() uint64 {
	s.seq++
	return s.seq
}

// member returns this process as decisions name it.
func (s *Session) member() ledger.Member {
	return ledger.Member{Worker: s.cfg.Worker, Incarnation: s.inc}
}

// hasFragments reports whether the job's workers are DiLoCo learners.
func (s *Session) hasFragments() bool { return s.plan.Closing.Fragments > 0 }

// divideChunks recomputes the shards' chunk ranges if the timeline has another number of shards, and reports whether
// it has.
func (s *Session) divideChunks() bool {
	if s.plan == nil || len(s.ranges) == s.led.Shards(s.plan.Shards) {
		return false
	}
	s.ranges = s.plan.Layout.Shards(s.led.Shards(s.plan.Shards))
	s.heard = make([]time.Duration, len(s.ranges))
	s.probed = make([]time.Duration, len(s.ranges))
	return true
}

func (s *Session) async() bool { return s.plan.Staleness < 0 }

// updateCount converts a protocol step or version v to the number of complete optimizer updates, which users see as the
// step.
func (s *Session) updateCount(v uint64) uint64 {
	if s.plan == nil {
		return v
	}
	return v / uint64(max(len(s.plan.Rule.Phases), s.plan.Closing.Fragments)) * max(1, s.plan.Stride)
}

func (s *Session) header(k wire.Kind) wire.Header {
	return wire.Header{Kind: k, Job: s.cfg.Job, Submission: s.submission.id, Worker: s.cfg.Worker,
		Incarnation: s.inc, Timeline: s.led.Timeline, View: s.led.View}
}

func (s *Session) toCoord(h wire.Header, payload []byte) {
	s.outs = append(s.outs, Out{Shard: -1, H: h, Tail: payload})
}

func (s *Session) toShard(k int, h wire.Header, payload []byte) {
	h.Shard = uint32(k)
	if !s.hasFragments() {
		h.Known = s.led.N // a shard that lacks these decisions defers the message
	}
	if k < len(s.led.Epochs) {
		h.Epoch = s.led.Epochs[k]
	}
	if (h.Probe != 0 || h.Kind == wire.AskPush) && s.probed[k] <= s.heard[k] {
		s.probed[k] = s.now
	}
	s.outs = append(s.outs, Out{Shard: k, H: h, Tail: payload})
	s.stats.BytesOut += uint64(len(payload))
}

func (s *Session) shardOf(chunk int) int { return shardOf(s.ranges, chunk) }

// fetchDecisions requests missing decisions from the coordinator, if there are any.
func (s *Session) fetchDecisions() {
	if n := s.led.Ask(s.now, s.cfg.Retry/2); n > 0 {
		h := s.header(wire.AskNews)
		h.Seq = n
		s.toCoord(h, nil)
	}
}

// back returns the error that reports a rollback to protocol step to.
func (s *Session) back(to uint64) *Rewound { return &Rewound{to, s.updateCount(to)} }

// stopsBefore reports whether a decided stop keeps the job from taking a step that it has not taken yet. After a stop in
// place, the slower ranks of an asynchronous job take their remaining steps only when it resumes.
func (s *Session) stopsBefore(step uint64) bool {
	return s.led.Stopped && step >= s.led.StopAt || (s.led.StoppedInPlace() || s.led.AtStop()) && s.async()
}
