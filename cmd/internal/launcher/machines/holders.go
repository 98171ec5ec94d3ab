package machines

import (
	"cmp"
	"slices"
)

// holder names the machine that has last started at a place.
type holder struct {
	Host  string
	Term  int64 // See [State.Term]. It is 0 if Host is only the entry of this launcher's list.
	Store int64 // See [State.Store].
}

func (h holder) compare(other holder) int {
	return cmp.Or(cmp.Compare(h.Store, other.Store), cmp.Compare(h.Term, other.Term), cmp.Compare(h.Host, other.Host))
}

func (h holder) follows(other holder) bool { return h.Term > 0 && h.compare(other) > 0 }

// holders has the latest known holder of each place. Launchers merge what they hear, and the later store wins, or else
// the higher term.
type holders []holder

func holdersOf(l List) holders {
	all := make(holders, len(l))
	for place, host := range l {
		all[place].Host = host
	}
	return all
}

// replaced reports whether the launcher with state s has held the place, and another machine has taken it since.
func (all holders) replaced(place int, s State) bool {
	return s.hasStarted() && all[place].follows(s.holder())
}

// continues reports whether the launcher with state s has the address or the folder of the place's holder. The ports or
// the locks then show that no earlier launcher is left. Having held the place in an earlier store than the given one does
// not count, because another machine may have taken it since.
func (all holders) continues(place int, s State, store int64) bool {
	h := all[place]
	hasAddress := h.Term > 0 && h.Host == s.Host && (h.Store == 0 || h.Store >= store) // It is 0 for a listed machine that has not come.
	return hasAddress || s.Holds.Store && s.Holds.Plan.Store >= store && s.Holds.Term >= h.Term
}

func (all holders) latestTerm() (term int64) {
	for _, h := range all {
		term = max(term, h.Term)
	}
	return term
}

func (all holders) latestStore() int64 { return slices.MaxFunc(all, holder.compare).Store }
