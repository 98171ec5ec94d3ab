package shard

import (
	"tributary/comm/wire"
	"tributary/shard/model"
)

// addDirectives merges the learning rates and unused tensors in the push header h into d. first marks the step's lowest
// rank, whose learning rates apply. A tensor is unused only if it is unused in every contribution.
func addDirectives(d *model.Directives, h *wire.Header, first bool) {
	if first {
		d.Rates, d.Unused = h.Rates.Append(d.Rates[:0]), append(d.Unused[:0], h.Unused...)
		return
	}
	d.Unused = d.Unused[:min(len(d.Unused), len(h.Unused))]
	for i := range d.Unused {
		d.Unused[i] &= h.Unused[i]
	}
}

// checkDirectives validates the learning rates and unused tensors in a push header. It returns an error text, or "".
func (s *Shard) checkDirectives(h *wire.Header) string {
	switch {
	case !h.Rates.Valid():
		return "the learning rates are not finite numbers of 0 or more"
	case h.Unused != "" && s.phases > 1:
		return "a rule with several pushes per update cannot skip unused tensors"
	}
	return ""
}
