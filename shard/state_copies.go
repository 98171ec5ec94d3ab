package shard

import (
	"slices"

	"tributary/comm/wire"
	"tributary/internal/base/pieces"
	"tributary/internal/core/ledger"
)

// In the second phase of the rule external, the body of a rank's state is its share of the optimizer's state, which every
// worker has computed. So the shard first requests a body with the offered checksum from a worker on its own machine, and
// only then from the rank's worker. The claims to the shard's first chunk show which workers are on its machine.

// mayFindCopy reports whether the body that m offers should wait until the shard knows the workers on its machine.
func (s *states) mayFindCopy(m *wire.Message) bool {
	t := m.Step - 1
	return wire.CopiesOf(&m.Header).Likely && s.isResultStep(t) && s.closer.Version(0) == t
}

// earlyHead returns the head of a share whose body has not arrived. That body may wait for all ranks to push, and a worker
// that doubts its own share reads the head of another rank before it pushes.
func (s *states) earlyHead(k stateKey) (_ state, ok bool) {
	x := s.incoming[k]
	if x == nil || x.state[wire.StateHead] == nil || !s.isResultStep(k.step-1) {
		return state{}, false
	}
	body := &statePart{Value: pieces.Value{Ref: x.offered[wire.StateBody]}} // The reply names its length.
	return state{wire.StateHead: x.state[wire.StateHead], wire.StateBody: body}, true
}

// chooseSources begins the transfers of the bodies that have waited for all ranks to push. It also gives up the
// suppliers that have left the job.
func (s *states) chooseSources() {
	if len(s.incoming) == 0 || !s.spec.External {
		return
	}
	t := s.closer.Version(0)
	for rank := range s.cfg.Ranks {
		k := stateKey{rank, t + 1}
		switch x := s.incoming[k]; {
		case x == nil:
		case x.waits && s.in.allPushed(0, t):
			s.fetchBody(k, s.nearWorker(rank))
		case x.supplier.Worker != "" && !slices.Contains(s.led.Ranks, x.supplier):
			s.fetchBody(k, ledger.Member{})
		}
	}
	s.requestPieces()
}

// nearWorker returns the worker on this machine that supplies rank's share, or zero if there is none.
func (s *states) nearWorker(rank int) ledger.Member {
	var near []ledger.Member
	for _, x := range s.in.claims[0].by {
		if x.Near && s.isCurrent(x) {
			near = append(near, x.member)
		}
	}
	if len(near) == 0 {
		return ledger.Member{}
	}
	return near[rank%len(near)]
}

// fetchBody begins to fetch the body of state k from a supplier or, if that is zero, from the worker that has offered it.
func (s *states) fetchBody(k stateKey, supplier ledger.Member) {
	x := s.incoming[k]
	x.waits = false
	if x.supplier = supplier; supplier == x.from {
		x.supplier = ledger.Member{}
	}
	if x.state[wire.StateBody] == nil {
		s.receiver.Begin(transferKey{k, wire.StateBody}, x.offered[wire.StateBody], x.body, s.now)
	}
}

// source returns the worker that sends a part of x.
func (x *incoming) source(part wire.StatePart) ledger.Member {
	if part == wire.StateBody && x.supplier.Worker != "" {
		return x.supplier
	}
	return x.from
}

// isFromSupplier reports whether m is a piece that a worker sends for another worker's rank, as it was asked to.
func (s *states) isFromSupplier(m *wire.Message) bool {
	x := s.incoming[stateKey{int(m.Rank), m.Step}]
	return m.Kind == wire.StatePiece && x != nil && x.supplier.Worker != "" && x.supplier == senderOf(m)
}
