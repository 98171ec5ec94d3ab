package ledger

import (
	"fmt"
	"time"
)

// Round is what the opening of a round says: a step of a federated job, whose ranks
// are places. Each place is taken by a client, which some worker serves.
type Round struct {
	Step    uint64 `json:"step"`          // protocol step that the round makes
	Try     uint64 `json:"try,omitempty"` // how often it was opened before, without result
	Clients []int  `json:"clients"`       // by rank; ranks beyond are out
	// Asked is, by rank, the step for which the client was asked. It is below Step
	// where somebody came late and counts now. Nil: all are asked anew.
	Asked []uint64 `json:"asked,omitempty"`
	// Limit is the longest time that the round may take, in milliseconds; 0: any.
	Limit int64 `json:"limit,omitempty"`
}

// Lags reports whether the client in a place was asked in an earlier round.
func (r *Round) Lags(rank int) bool { return rank < len(r.Asked) && r.Asked[rank] < r.Step }

// AskedFor is the step for which the client in a place was asked.
func (r *Round) AskedFor(rank int) uint64 {
	if r.Lags(rank) {
		return r.Asked[rank]
	}
	return r.Step
}

// First is the round with its first places only.
func (r *Round) First(places int) *Round {
	if r == nil {
		return nil
	}
	x := *r
	x.Clients, x.Asked = r.Clients[:min(len(r.Clients), places)], r.Asked[:min(len(r.Asked), places)]
	return &x
}

// Late is how many of its clients were asked in an earlier round.
func (r *Round) Late() (n int) {
	for rank := range r.Asked {
		if r.Lags(rank) {
			n++
		}
	}
	return n
}

// Client is the client that takes a place; −1: nobody.
func (r *Round) Client(rank int) int {
	if r == nil || rank < 0 || rank >= len(r.Clients) {
		return -1
	}
	return r.Clients[rank]
}

// Who is how people know the contributor in a place: without rounds it is a rank.
func (r *Round) Who(rank int) string {
	if client := r.Client(rank); client >= 0 {
		return fmt.Sprintf("client %d", client)
	}
	return fmt.Sprintf("rank %d", rank)
}

// Keeper is which of a job's shards keeps the state that belongs to rank: its client's,
// where a round says whose that is.
func (s *State) Keeper(rank, shards int) int {
	if client := s.Round.Client(rank); client >= 0 {
		rank = client
	}
	return rank % shards
}

// Longest is Limit as a duration.
func (r *Round) Longest() time.Duration { return time.Duration(r.Limit) * time.Millisecond }

func (r *Round) check(ranks int) error {
	if r == nil {
		return nil
	}
	if len(r.Clients) == 0 || len(r.Clients) > ranks || len(r.Asked) > len(r.Clients) || r.Limit < 0 {
		return fmt.Errorf("a round of %d clients, %d asked, for %d ranks", len(r.Clients), len(r.Asked), ranks)
	}
	for i, c := range r.Clients {
		if c < 0 || i < len(r.Asked) && r.Asked[i] > r.Step {
			return fmt.Errorf("a round that asks client %d", c)
		}
	}
	return nil
}
