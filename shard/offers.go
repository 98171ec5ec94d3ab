package shard

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
)

// offers reports fully received contributions to the coordinator, in jobs where the coordinator chooses the
// contributors of each step. It repeats each report until the step closes.
type offers struct {
	*core
	in    *staging
	made  map[offer]bool
	noise uint64 // the step that [Shard.offerNoise] last offered, plus 1
	// reports holds the offers of a steered job. A new coordinator needs the clients' metrics in them
	// until the steering process has answered about their round.
	reports  map[offer]wire.Header
	repeated time.Duration // when they were last repeated
}

type offer struct {
	rank   int
	step   uint64
	member ledger.Member
}

func (m offer) compare(o offer) int {
	return cmp.Or(cmp.Compare(m.step, o.step), cmp.Compare(m.rank, o.rank), strings.Compare(m.member.Worker, o.member.Worker),
		cmp.Compare(m.member.Incarnation, o.member.Incarnation))
}

func (s *offers) of(rank int, t uint64) offer { return offer{rank, t, s.in.head(0, t, rank).member} }

// add reports to the coordinator that rank's contribution to step t is complete, unless it has done so already.
func (s *offers) add(rank int, t uint64) {
	if m := s.of(rank, t); !s.made[m] {
		s.made[m] = true
		s.send(m)
	}
}

// Up to fewOffers are repeated with every report. More are repeated only after offerPause for each, or else a round of
// thousands of clients would spend most of its time on repetitions.
const (
	fewOffers  = 64
	offerPause = time.Millisecond
)

func (s *offers) repeat() {
	if n := len(s.made) + len(s.reports); n > fewOffers && s.now-s.repeated < time.Duration(n)*offerPause {
		return
	}
	s.repeated = s.now
	for _, m := range slices.SortedFunc(maps.Keys(s.made), offer.compare) {
		s.send(m)
	}
	for _, m := range slices.SortedFunc(maps.Keys(s.reports), offer.compare) {
		if h := s.reports[m]; s.led.Study.Unanswered && m.step+1 == s.led.Next {
			h.Epoch = s.cfg.Epoch // A backup may have been promoted since.
			s.toCoord(h, nil)
		} else if m.step < s.led.Next {
			delete(s.reports, m)
		}
	}
}

func (s *offers) drop(which func(offer) bool) {
	maps.DeleteFunc(s.made, func(m offer, _ bool) bool { return which(m) })
}

func (s *offers) send(m offer) {
	e := s.in.head(0, m.step, m.rank)
	if e.msg == nil || e.step != m.step || e.member != m.member {
		return // the contribution was dropped or already counted
	}
	h := s.header(wire.Staged)
	h.Rank, h.Step, h.Worker, h.Incarnation = uint32(m.rank), m.step, m.member.Worker, m.member.Incarnation
	h.Pulled, h.Examples, h.Loss = e.msg.Pulled, e.msg.Examples, e.msg.Loss
	if s.cfg.ID == 0 && s.cfg.HasRegisteredClients() {
		h.Text = e.msg.Text // the client's metrics
	}
	if s.cfg.ID == 0 && s.cfg.Steered {
		s.reports[m] = h
	}
	s.toCoord(h, nil)
}
