package shard

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/ledger"
	"tributary/protocol"
	"tributary/snapshot"
)

// states are the opaque states of the ranks, or clients, that a shard keeps.
type states struct {
	*core
	byRank  map[stateKey][]byte
	asks    []stateAsk     // by rank: the last question for its state
	clients map[int][]byte // after the last round that each was counted in
	counted []clientState  // of the round that closes
}

type stateKey struct {
	rank int
	step uint64
}

func newStates(c *core) *states {
	return &states{core: c, byRank: map[stateKey][]byte{}, asks: make([]stateAsk, c.cfg.Ranks), clients: map[int][]byte{}}
}

// keep stores the opaque state that a rank has before it computes a step.
func (s *states) keep(m *wire.Message) {
	code := s.current(&m.Header)
	switch {
	case code != wire.OK:
	case m.Rank >= uint32(s.cfg.Ranks):
		code = wire.ErrBadShape
	case s.cfg.Clients > 0 && m.View > s.led.View: // the client that takes the rank is not known here yet
		code = wire.ErrAhead
	case s.moved(m):
		code = wire.ErrStaleView
	case s.keeper(int(m.Rank)) != s.cfg.ID:
		code = wire.ErrBadShape
	case len(m.Tail) > protocol.MaxStateBytes:
		code = wire.ErrTooLarge
	case m.Count == 0 && !m.Sound():
		code = wire.ErrBadCRC
	default:
		code = s.holds(m)
	}
	var lo, hi uint64
	if code == wire.OK {
		if lo, hi = s.stateSteps(int(m.Rank)); m.Step > hi {
			code = wire.ErrAhead
		}
	}
	if code != wire.OK {
		s.refuse(m, code, "state of a rank")
		return
	}
	if m.Step < lo || m.Step > 0 && s.absent[m.Rank].Has(m.Step-1) {
		return // nobody needs it any more, or it belongs to a contribution that did not count
	}
	if c, ok := s.led.Counts(int(m.Rank)); ok && c.By != (ledger.Member{Worker: m.Worker, Incarnation: m.Incarnation}) {
		return // the round counts what another worker made of the client
	}
	state, ok := s.meant(m)
	if !ok {
		s.ask(int(m.Rank), m.Step)
		return
	}
	s.byRank[stateKey{int(m.Rank), m.Step}] = state
	s.forget()
	s.retry()
}

// meant returns the state that m carries or, if it says "as before", that of the step before.
// That may be another than the worker means: the step may have closed without the rank.
func (s *states) meant(m *wire.Message) (state []byte, ok bool) {
	if m.Count == 0 {
		return slices.Clone(m.Tail), true
	}
	before := s.byRank[stateKey{int(m.Rank), m.Step - 1}]
	return before, protocol.IdentifyState(before) == protocol.StateID{Count: m.Count, CRC: m.CRC, Seq: m.Seq}
}

// stateSteps are the first and the last step before which rank's state may still be
// needed: a cut takes those of the version that all chunks have reached, and a worker that
// takes the rank over computes a step that some chunk lacks, here or on a shard that
// is as far behind as workers allow. So a shard keeps few states of a rank, however
// many steps the job has.
func (s *states) stateSteps(rank int) (lo, hi uint64) {
	depth := uint64(s.depth())
	if lo, hi = s.closer.Steps(); !s.traits.Lockstep {
		hi = s.closer.Due(0, rank)
	}
	return lo - min(lo, depth), hi + depth
}

// leave lets a rank with whose contribution step t does not close have the state
// after it that it had before.
func (s *states) leave(rank int, t uint64) {
	if s.cfg.Clients > 0 {
		return // their states are kept by client
	}
	if x, ok := s.byRank[stateKey{rank, t}]; ok {
		s.byRank[stateKey{rank, t + 1}] = x
	} else {
		delete(s.byRank, stateKey{rank, t + 1})
	}
}

// give answers a worker that took a rank over with the rank's state at a
// step. By then steps may have closed without it.
func (s *states) give(m *wire.Message) {
	code, step := s.current(&m.Header), m.Step
	if m.Rank < uint32(s.cfg.Ranks) {
		step = s.absent[m.Rank].Next(step)
	}
	b, ok := s.byRank[stateKey{int(m.Rank), step}]
	if s.cfg.Clients > 0 {
		b, ok = s.clients[s.led.Round.Client(int(m.Rank))], true // without one no round has counted the client yet
		if lo, _ := s.closer.Versions(); code == wire.OK && (m.View > s.led.View || m.Step > lo) {
			code = wire.ErrAhead
		} else if s.moved(m) {
			code, b = wire.ErrGone, nil
		}
	}
	if code == wire.OK && !ok {
		code = wire.ErrGone
	}
	h := s.header(wire.State)
	h.Rank, h.Step, h.Code, h.CRC = m.Rank, m.Step, code, wire.Checksum(b)
	s.toWorker(m.Worker, h, b)
}

// moved reports whether another client has taken the rank since m was sent, or nobody has it.
func (s *states) moved(m *wire.Message) bool {
	return s.cfg.Clients > 0 && (uint64(m.Rank) >= uint64(len(s.led.Since)) || m.View < s.led.Since[m.Rank])
}

// forget drops states that neither a cut nor a worker can still need.
func (s *states) forget() {
	lo, _ := s.stateSteps(0)
	for k := range s.byRank {
		if k.step < lo {
			delete(s.byRank, k)
		}
	}
}

// ready reports whether the state that a rank, or all, have at version v is here. States are
// required at every step, not only at checkpoints, so that a worker that takes a rank over can
// continue exactly where it stands.
func (s *states) ready(rank int, v uint64) bool {
	for rank, end := s.ranks(rank); s.cfg.RankState && rank < end; rank++ {
		if s.led.In(rank) && !s.has(rank, v) {
			return false
		}
	}
	return true
}

// has reports whether this shard keeps the state of rank at version v, or
// need not.
func (s *states) has(rank int, v uint64) bool {
	if !s.cfg.RankState || s.keeper(rank) != s.cfg.ID {
		return true
	}
	_, ok := s.byRank[stateKey{rank, v}]
	return ok
}

// stateAsk is a question for a state of up to 1 MiB.
type stateAsk struct {
	version  uint64
	of       ledger.Member
	at, wait time.Duration
}

// mayAsk reports whether it is time to ask a worker for a rank's state (again): what was
// asked for may be under way. Waits double up to 16 times the first one.
func (s *states) mayAsk(rank int, v uint64, of ledger.Member) bool {
	a := &s.asks[rank]
	if a.wait == 0 || a.version != v || a.of != of {
		*a = stateAsk{v, of, s.now, askAfter}
		return true
	}
	if s.now-a.at < a.wait {
		return false
	}
	a.at, a.wait = s.now, min(2*a.wait, 16*askAfter)
	return true
}

// ask asks for a rank's state at version v, if it is missing.
func (s *states) ask(rank int, v uint64) {
	if m, ok := s.led.Member(rank); ok && !s.ready(rank, v) && s.mayAsk(rank, v, m) {
		h := s.header(wire.AskState)
		h.Rank, h.Step = uint32(rank), v
		s.toWorker(m.Worker, h, nil)
	}
}

// askAll asks for the states that ranks lack for their next step.
func (s *states) askAll() {
	ci := s.slowest()
	for rank := range s.cfg.Ranks {
		s.ask(rank, s.closer.Due(ci, rank)+1)
	}
}

// dropFormer drops what former holders sent of ranks that were assigned anew. States before the
// open step belong to what counted.
func (s *states) dropFormer(anew func(rank int) bool) {
	open := s.closer.FirstOpen()
	maps.DeleteFunc(s.byRank, func(k stateKey, _ []byte) bool {
		_, counts := s.led.Counts(k.rank)
		_, served := s.led.Member(k.rank)
		return (s.cfg.Clients > 0 || k.step > open) && !counts && (!served || anew(k.rank))
	})
}

// appendTo adds the states at version v to a checkpoint.
func (s *states) appendTo(parts []snapshot.Section, v uint64) []snapshot.Section {
	for rank := range s.cfg.Ranks {
		if b, ok := s.byRank[stateKey{rank, v}]; ok && s.cfg.Clients == 0 {
			parts = append(parts, snapshot.Section{Name: fmt.Sprintf("rank/%d", rank), Raw: b})
		}
	}
	for _, client := range slices.Sorted(maps.Keys(s.clients)) {
		parts = append(parts, snapshot.Section{Name: fmt.Sprintf("client/%d", client), Raw: s.clients[client]})
	}
	return parts
}
