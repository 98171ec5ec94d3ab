package shard

import (
	"tributary/comm/wire"
	"tributary/optim"
	"tributary/shard/model"
)

// addDirectives merges the directives in the push header h into d. first marks the step's lowest rank, whose learning
// rates and overrides apply. A tensor is unused only if it is unused in every contribution.
func addDirectives(d *model.Directives, h *wire.Header, first bool) {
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
		return "a rule with several pushes per update cannot skip unused tensors"
	}
	for o := range h.Rates.Overrides {
		if s.cfg.Clients > 0 { // Rounds that are summed as they arrive keep no headers.
			return "a federated client cannot change the weight decay or momentum of the servers"
		}
		if err := s.spec.CheckOverride(optim.Override(o)); err != nil {
			return err.Error()
		}
	}
	return ""
}
