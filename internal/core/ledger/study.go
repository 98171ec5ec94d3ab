package ledger

import (
	"maps"
	"slices"
)

// Study summarizes the rounds of a federated job. A rollback keeps its counts. Copies of a state share its slices and maps.
type Study struct {
	Failed   uint64 `json:"failed,omitempty"`   // clients that returned no update
	Rejected uint64 `json:"rejected,omitempty"` // updates that were invalid
	// Empty is the number of rounds in a row, in this timeline, that invited clients and got no update. In a job with
	// a secure sum, it counts the attempts at the next round in which a site failed.
	Empty int `json:"empty,omitempty"`
	// TookPart is the number of registered clients of which a round has counted an update. Contributed has one bit for
	// each client number, which is set if its current holder is one of them.
	TookPart    int    `json:"took_part,omitempty"`
	Contributed []byte `json:"contributed,omitempty"`
	// Failing counts, by client number, the rounds in a row of this timeline in which a registered client has failed.
	Failing map[int]int `json:"failing,omitempty"`
	// Former lists the latest of those clients that have lost their number, so that they count once if they get another.
	Former []string `json:"former,omitempty"`
	// Banned lists the latest names that an operator has removed.
	Banned []string `json:"banned,omitempty"`
	// Unanswered is true from the Close of a steered round to its Steer. Ends is true if that Steer finishes the job.
	Unanswered bool `json:"unanswered,omitempty"`
	Ends       bool `json:"ends,omitempty"`
}

// maxBanned limits the names in [Study.Banned] and in [Study.Former], which are part of every record.
const maxBanned = 128

// HasContributed reports whether a round has counted an update of the registered client with the given number.
func (s *Study) HasContributed(number int) bool {
	return number >= 0 && number/8 < len(s.Contributed) && s.Contributed[number/8]&(1<<(number%8)) != 0
}

// flip changes what HasContributed reports for a client.
func (s *Study) flip(number int) {
	s.Contributed = slices.Concat(s.Contributed, make([]byte, max(0, number/8+1-len(s.Contributed))))
	s.Contributed[number/8] ^= 1 << (number % 8)
}

// setFailing sets a client's count in a copy of s.Failing.
func (s *Study) setFailing(number, rounds int) {
	if s.Failing[number] == rounds {
		return
	}
	next := map[int]int{}
	maps.Copy(next, s.Failing)
	if next[number] = rounds; rounds == 0 {
		delete(next, number)
	}
	if s.Failing = next; len(next) == 0 {
		s.Failing = nil
	}
}

// readmit marks the new number of a client that has contributed under another.
func (s *Study) readmit(r Registration) {
	if i := slices.Index(s.Former, r.Name); i >= 0 {
		s.Former = slices.Concat(s.Former[:i], s.Former[i+1:])
		s.flip(r.Number)
	}
}

// ListsFailure reports whether d lists rank as failed or rejected.
func (d *Decision) ListsFailure(rank int) bool {
	return slices.Contains(d.Failed, rank) || slices.Contains(d.Rejected, rank)
}

// Updated returns the ranks whose updates the Close decision d counts, without those that only reported a failure.
func (d *Decision) Updated() (ranks []int) {
	for rank, m := range d.Ranks {
		if m.Worker != "" && !d.ListsFailure(rank) {
			ranks = append(ranks, rank)
		}
	}
	return ranks
}

// studyAfter returns s.Study after decision d, which has not been applied yet.
func (s *State) studyAfter(d *Decision) Study {
	x := s.Study
	x.Failed, x.Rejected = x.Failed+uint64(len(d.Failed)), x.Rejected+uint64(len(d.Rejected))
	switch r := d.Removal; {
	case d.Kind == Begin:
		same := d.Step == s.Next // The round before an earlier checkpoint has had its answer.
		x.Empty, x.Unanswered, x.Ends = 0, x.Unanswered && same, x.Ends && same
		x.Failing = nil
	case d.Kind == Close && s.Round != nil:
		if x.Unanswered = d.Steered; len(s.Round.Clients) > 0 {
			x.Empty++
		}
		for _, rank := range slices.Concat(d.Failed, d.Rejected) {
			if number := s.Round.Client(rank); s.ClientName(number) != "" {
				x.setFailing(number, x.Failing[number]+1)
			}
		}
		for _, rank := range d.Updated() {
			x.Empty = 0
			x.setFailing(s.Round.Client(rank), 0)
			if number := s.Round.Client(rank); s.ClientName(number) == d.Ranks[rank].Worker && !x.HasContributed(number) {
				x.TookPart++
				x.flip(number)
			}
		}
	case d.Kind == Abort && s.Round != nil && s.Round.Sessions != nil && len(d.Failed)+len(d.Rejected) > 0:
		x.Empty++
	case d.Kind == Steer:
		x.Unanswered, x.Ends = false, d.Ends
	case d.Kind == Finish:
		x.Unanswered, x.Ends = false, false
	case d.Kind == Register && r != nil:
		x.setFailing(r.Number, 0)
		if s.ClientName(r.Number) == r.Name && x.HasContributed(r.Number) {
			x.flip(r.Number)
			x.Former = last(x.Former, r.Name, maxBanned)
		}
		if r.Banned {
			x.Banned = last(x.Banned, r.Name, maxBanned)
		}
	case d.Kind == Register:
		for _, r := range d.Registers {
			x.readmit(r)
		}
	}
	return x
}
