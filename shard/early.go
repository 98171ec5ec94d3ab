package shard

import (
	"time"

	"tributary/comm/wire"
)

// A worker's message can overtake the decision that gave the worker its rank or its ticket: the decision reaches the shard through the
// broker, and the message may come directly. In a federated job this can happen in every round. The shard keeps such a
// message until it has the decision, because a refused one is sent again only after timeouts.retry.

// earlyFor is how long a message waits for its decision at most.
const earlyFor = time.Second

// early are the messages that wait for a decision, in the order of their arrival.
type early struct {
	messages []*wire.Message
	tails    int           // how many of them have one
	since    time.Duration // when the first came
}

// isEarly reports whether m relies on a decision that the shard lacks.
func (s *Shard) isEarly(m *wire.Message) bool {
	if m.Known <= s.led.N || m.Worker == "" || m.Timeline != s.led.Timeline || s.phase != running {
		return false
	}
	return m.View > s.led.View || m.Kind == wire.Push && m.Rank < uint32(s.cfg.Ranks) && !s.led.Ticket(int(m.Rank), 2*s.cfg.Tickets)
}

// keepEarly reports whether m is early and now waits for its decision.
func (s *Shard) keepEarly(m *wire.Message) bool {
	if !s.isEarly(m) {
		return false
	}
	e, ranks := &s.early, s.cfg.Ranks
	if s.cfg.Tickets > 0 {
		ranks = min(ranks, s.cfg.Tickets)
	}
	if len(e.messages) >= maxParked || len(m.Tail) > 0 && e.tails >= ranks*(s.cfg.Window*len(s.spec.AllRoles())+1) { // all windows, and states
		return false
	}
	if len(e.messages) == 0 {
		e.since = s.now
	}
	e.messages, e.tails = append(e.messages, m), e.tails+min(1, len(m.Tail))
	s.led.NoteMissing()
	s.askNews()
	return true
}

// handleEarly handles the messages whose decision has come. Those that have waited too long are answered as they are.
func (s *Shard) handleEarly() {
	was := s.early
	s.early = early{}
	for _, m := range was.messages {
		if s.now-was.since >= earlyFor || !s.keepEarly(m) {
			s.handle(m)
		}
	}
	s.early.since = was.since
}

func (e *early) release() {
	for _, m := range e.messages {
		m.Release()
	}
	*e = early{}
}
