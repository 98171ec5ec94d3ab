package shard

import (
	"tributary/comm/wire"
	"tributary/optim"
	"tributary/shard/internal/model"
)

// pushedDirectives are the directives of one contribution, as its header encodes them.
type pushedDirectives struct {
	Rates  wire.Rates
	Unused string
}

func directivesOf(h *wire.Header) pushedDirectives {
	return pushedDirectives{h.Rates, h.Unused}
}

// RatesIgnored reports whether the shard has ignored learning rates that federated clients pushed.
func (s *Shard) RatesIgnored() bool { return s.log.ratesIgnored }

// addDirectives merges the directives h of a contribution into d. first marks the step's lowest rank, whose learning
// rates and overrides apply. A tensor is unused only if it is unused in every contribution.
func addDirectives(d *model.Directives, h pushedDirectives, first bool) {
	if first {
		d.Rates, d.Unused = h.Rates.Append(d.Rates[:0]), append(d.Unused[:0], h.Unused...)
		d.Overrides = d.Overrides[:0]
		for o := range h.Rates.Overrides {
			d.Overrides = append(d.Overrides, optim.Override(o))
		}
		return
	}
	d.Unused = d.Unused[:min(len(d.Unused), len(h.Unused))]
	for i := range d.Unused {
		d.Unused[i] &= h.Unused[i]
	}
}

// checkDirectives validates the directives in a push header. It returns an error text, or "".
func (s *Shard) checkDirectives(h *wire.Header) string {
	switch {
	case !h.Rates.Valid():
		return "the learning rates are not finite numbers of 0 or more"
	case h.Unused != "" && s.phases > 1:
		return "an optimizer with several pushes per update cannot skip unused tensors"
	}
	for o := range h.Rates.Overrides {
		if s.cfg.Clients > 0 { // One client must not control the servers' optimizer.
			return "a federated client cannot change the weight decay or momentum of the servers"
		}
		if err := s.spec.CheckOverride(optim.Override(o)); err != nil {
			return err.Error()
		}
	}
	return ""
}
