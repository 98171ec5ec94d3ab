package ledger

import (
	"fmt"
	"slices"
)

// HandedOver is the cause of a Failover in which no server has failed. Such a decision gives some shards new pairs of
// replicas between two steps (C13).
const HandedOver Cause = "handover"

// Handover describes a decision with the cause [HandedOver] that has been applied. It is read only.
type Handover struct {
	Decision uint64    `json:"decision"` // its number, which is also the epoch of the new replicas
	Step     uint64    `json:"step"`     // the first step of the new replicas
	Shards   []int     `json:"shards"`   // the shards whose replicas have restarted, in ascending order
	From     Placement `json:"from"`     // the placement before the decision
}

// Has reports whether the handover has restarted shard k. h may be nil.
func (h *Handover) Has(k int) bool {
	if h == nil {
		return false
	}
	_, found := slices.BinarySearch(h.Shards, k)
	return found
}

// Pair returns the server of shard k's primary, followed by that of its backup if it has one.
func (p Placement) Pair(k int) []Server {
	if b, has := p.Backup(k); has {
		return []Server{p.Owner(k), b}
	}
	return []Server{p.Owner(k)}
}

// IsHandover reports whether d hands shards over.
func (d *Decision) IsHandover() bool {
	return d.Kind == Failover && d.Failure != nil && d.Failure.Cause == HandedOver
}

// HandoverTo returns the decision after which the shards continue with the given step on the servers of to. The result
// is nil if no shard changes its pair.
func (s *State) HandoverTo(to Placement, step uint64) *Decision {
	d := &Decision{N: s.N + 1, Kind: Failover, Timeline: s.Timeline, Step: step, Placement: to, Epochs: slices.Clone(s.Epochs),
		Failure: &Failure{Cause: HandedOver}}
	for k := range to.Owners {
		if !slices.Equal(to.Pair(k), s.Pair(k)) {
			d.Epochs[k] = d.N
		}
	}
	if slices.Equal(d.Epochs, s.Epochs) {
		return nil
	}
	return d
}

// checkHandover returns an error unless exactly the pairs that d changes get a new epoch, and each keeps a server.
func (s *State) checkHandover(d *Decision) error {
	if want := s.HandoverTo(d.Placement, d.Step); want == nil || !slices.Equal(want.Epochs, d.Epochs) {
		return fmt.Errorf("the epochs of the handover at step %d do not match the pairs that it changes", d.Step)
	}
	for k := range d.Owners {
		if !slices.ContainsFunc(d.Pair(k), func(o Server) bool { return slices.Contains(s.Pair(k), o) }) {
			return fmt.Errorf("a handover replaces both replicas of shard %d", k)
		}
	}
	return nil
}

// handOver installs the placement and the epochs of a valid handover, and counts it.
func (s *State) handOver(d *Decision) {
	h := &Handover{Decision: d.N, Step: d.Step, From: s.Placement}
	for k, epoch := range d.Epochs {
		if epoch == d.N {
			h.Shards = append(h.Shards, k)
		}
	}
	s.LastHandover = h
	s.Epochs = d.Epochs
	s.Placement = d.Placement
	s.Handovers++
	s.Failovers++
}

// leaveHome remembers the placement with which the timeline began, before a failover changes it.
func (s *State) leaveHome() {
	if s.Home.Owners == nil {
		s.Home = s.Placement
	}
}

// forgetHandovers drops what only concerns the replicas of the current timeline.
func (s *State) forgetHandovers() {
	s.Home = Placement{}
	s.LastHandover = nil
}

// checkHandovers validates the fields of a decoded state that concern handovers.
func (s *State) checkHandovers() error {
	if h := s.LastHandover; h != nil {
		isUnknown := func(k int) bool { return k < 0 || k >= len(h.From.Owners) }
		if slices.ContainsFunc(h.Shards, isUnknown) || !slices.IsSorted(h.Shards) {
			return fmt.Errorf("the handover at step %d lists its shards wrongly", h.Step)
		}
		if err := h.From.check(len(s.Owners)); err != nil {
			return err
		}
	}
	return s.Home.check(len(s.Owners))
}
