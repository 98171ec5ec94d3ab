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

// states stores the opaque states that workers send for their ranks or federated clients, so that another worker can
// take over and checkpoints can include them.
type states struct {
	*core
	byRank  map[stateKey][]byte
	asks    []stateAsk     // by rank: the last request for its state
	clients map[int][]byte // each client's state after the last round that counted it
	owners  map[int]string // the name of the registered client that each of those states belongs to
	counted []clientState  // new states from the round that is closing
	owed    []stateKey     // see [states.noteOwed]
}

type stateKey struct {
	rank int
	step uint64
}

func newStates(c *core) *states {
	return &states{core: c, byRank: map[stateKey][]byte{}, asks: make([]stateAsk, c.cfg.Ranks), clients: map[int][]byte{}, owners: map[int]string{}}
}

// keep handles a State message. It validates and stores the opaque state that a rank has before it computes step
// m.Step, and reports whether it has stored it.
func (s *states) keep(m *wire.Message) bool {
	code := s.current(&m.Header)
	_, unchanged := wire.SameStateOf(&m.Header)
	switch {
	case code != wire.OK:
	case m.Rank >= uint32(s.cfg.Ranks):
		code = wire.ErrBadShape
	case s.cfg.Clients > 0 && m.View > s.led.View: // the shard does not know the rank's client yet
		code = wire.ErrAhead
	case s.moved(m):
		code = wire.ErrStaleView
	case s.keeper(int(m.Rank)) != s.cfg.ID:
		code = wire.ErrBadShape
	case len(m.Tail) > protocol.MaxStateBytes:
		code = wire.ErrTooLarge
	case !unchanged && !m.Sound():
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
		return false
	}
	if m.Step < lo || m.Step > 0 && s.absent[m.Rank].Has(m.Step-1) {
		return false // the state is outdated, or belongs to a contribution that did not count
	}
	if c, ok := s.led.Counts(int(m.Rank)); ok && c.By != (ledger.Member{Worker: m.Worker, Incarnation: m.Incarnation}) {
		return false // the round counts another worker's result for this client
	}
	state, ok := s.meant(m)
	if !ok {
		s.ask(int(m.Rank), m.Step)
		return false
	}
	s.byRank[stateKey{int(m.Rank), m.Step}] = state
	s.owed = slices.DeleteFunc(s.owed, func(k stateKey) bool { return s.has(k.rank, k.step) })
	s.forget()
	return true
}

// meant returns the state that m carries or, if m carries only a fingerprint, the rank's state from the previous step.
// ok is false if the fingerprint does not match, as can happen after a step closed without the rank.
func (s *states) meant(m *wire.Message) (state []byte, ok bool) {
	same, unchanged := wire.SameStateOf(&m.Header)
	if !unchanged {
		return slices.Clone(m.Tail), true
	}
	before := s.byRank[stateKey{int(m.Rank), m.Step - 1}]
	return before, protocol.IdentifyState(before) == protocol.StateID{Count: same.Len, CRC: same.Castagnoli, Seq: same.IEEE}
}

// stateSteps returns the first and last step for which rank's state may still be needed, by a checkpoint or by a worker
// that takes over the rank. That worker may have to recompute a step for the slowest shard. The range bounds the number
// of states kept per rank.
func (s *states) stateSteps(rank int) (lo, hi uint64) {
	depth := uint64(s.depth())
	if lo, hi = s.closer.Steps(); !s.traits.Lockstep {
		hi = s.closer.Due(0, rank)
	}
	return lo - min(lo, depth), hi + depth
}

// leave carries rank's state over unchanged from step t to step t+1, because step t closed without the rank.
func (s *states) leave(rank int, t uint64) {
	if s.cfg.Clients > 0 {
		return // federated states are stored by client
	}
	if x, ok := s.byRank[stateKey{rank, t}]; ok {
		s.byRank[stateKey{rank, t + 1}] = x
	} else {
		delete(s.byRank, stateKey{rank, t + 1})
	}
}

// give answers the request of a worker that has taken over a rank for the rank's state at step m.Step. It skips steps
// that have since closed without the rank.
func (s *states) give(m *wire.Message) {
	code, step := s.current(&m.Header), m.Step
	if m.Rank < uint32(s.cfg.Ranks) {
		step = s.absent[m.Rank].Next(step)
	}
	b, ok := s.byRank[stateKey{int(m.Rank), step}]
	if s.cfg.Clients > 0 {
		b, ok = s.clients[s.led.Round.Client(int(m.Rank))], true // nil if no round has counted the client yet
		if lo, _ := s.closer.Versions(); code == wire.OK && (m.View > s.led.View || m.Step > lo) {
			code = wire.ErrAhead
		} else if s.moved(m) {
			code, b = wire.ErrGone, nil
		}
	}
	if s.cfg.HasRegisteredClients() {
		code, b = s.ownState(m, code, b)
	}
	if code == wire.OK && !ok {
		code = wire.ErrGone
	}
	if s.phase == loading { // How much has been read differs between a primary and its backup.
		b = nil
	}
	h := s.header(wire.State)
	h.Rank, h.Step, h.Code, h.CRC = m.Rank, m.Step, code, wire.Checksum(b)
	s.toWorker(m.Worker, h, b)
}

// moved reports whether, in a federated job, m's rank has been reassigned or left unused since m was sent.
func (s *states) moved(m *wire.Message) bool {
	return s.cfg.Clients > 0 && (uint64(m.Rank) >= uint64(len(s.led.Since)) || m.View < s.led.Since[m.Rank])
}

// forget drops the states that no checkpoint or worker can still need.
func (s *states) forget() {
	lo, _ := s.stateSteps(0)
	for k := range s.byRank {
		if k.step < lo {
			delete(s.byRank, k)
		}
	}
}

// ready reports whether the state of rank (or of [round.All] ranks) at version v has arrived. States are required at
// every step, not only at checkpoints, so that a worker that takes over a rank can continue exactly.
func (s *states) ready(rank int, v uint64) bool {
	for rank, end := s.ranks(rank); s.cfg.RankState && rank < end; rank++ {
		if s.led.In(rank) && !s.has(rank, v) {
			return false
		}
	}
	return true
}

// has reports whether this shard has the state of rank at version v. It also returns true if the shard is not
// responsible for that state.
func (s *states) has(rank int, v uint64) bool {
	if !s.cfg.RankState || s.keeper(rank) != s.cfg.ID {
		return true
	}
	_, ok := s.byRank[stateKey{rank, v}]
	return ok
}

// stateAsk records the last request for a rank's state. Requests are rate limited because a state can be 1 MiB.
type stateAsk struct {
	version  uint64
	of       ledger.Member
	at, wait time.Duration
}

// mayAsk reports whether the shard may now request rank's state at version v from the worker of, and records the
// request if so. The delay between repeated requests doubles, up to 16 times askAfter.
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

// ask requests rank's state at version v from its worker, if it is missing and was not requested recently.
func (s *states) ask(rank int, v uint64) {
	if m, ok := s.led.Member(rank); ok && !s.ready(rank, v) && s.mayAsk(rank, v, m) {
		h := s.header(wire.AskState)
		h.Rank, h.Step = uint32(rank), v
		s.toWorker(m.Worker, h, nil)
	}
}

// askAll requests every missing rank state that the next step needs.
func (s *states) askAll() {
	ci := s.slowest()
	for rank := range s.cfg.Ranks {
		s.ask(rank, min(s.closer.Due(ci, rank)+1, s.firstOwed(rank)))
	}
}

// dropFormer drops the uncommitted states of ranks that are unassigned or were just reassigned. It keeps the states
// that belong to counted contributions.
func (s *states) dropFormer(reassigned func(rank int) bool) {
	open := s.closer.FirstOpen()
	maps.DeleteFunc(s.byRank, func(k stateKey, _ []byte) bool {
		_, counts := s.led.Counts(k.rank)
		_, served := s.led.Member(k.rank)
		return (s.cfg.Clients > 0 || k.step > open) && !counts && (!served || reassigned(k.rank))
	})
}

// appendTo appends the rank states at version v, and all client states, to parts as checkpoint sections.
func (s *states) appendTo(parts []snapshot.Section, v uint64) []snapshot.Section {
	for rank := range s.cfg.Ranks {
		if s.cfg.Clients == 0 {
			parts = s.appendRank(parts, rank, v)
		}
	}
	for _, client := range slices.Sorted(maps.Keys(s.clients)) {
		parts = append(parts, snapshot.Section{Name: fmt.Sprintf("client/%d", client), Raw: s.clients[client]})
		if owner := s.owners[client]; owner != "" {
			parts = append(parts, snapshot.Section{Name: fmt.Sprintf("owner/%d", client), Raw: []byte(owner)})
		}
	}
	return parts
}
