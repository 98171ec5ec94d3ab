package ledger

import (
	"fmt"
	"time"
)

// Round describes one round of a federated job. Each rank of the round is filled by one client, which a worker serves.
type Round struct {
	Step    uint64 `json:"step"`          // protocol step of the round
	Try     uint64 `json:"try,omitempty"` // number of earlier, aborted attempts
	Clients []int  `json:"clients"`       // by rank; higher ranks are unused
	// Asked holds, by rank, the step for which the client was invited. It is below Step for a straggler that is carried
	// over from an earlier round. It is nil if all clients are newly invited.
	Asked []uint64 `json:"asked,omitempty"`
	// Limit is the round's deadline in milliseconds; 0 means none.
	Limit int64 `json:"limit,omitempty"`
	// Enough, if not 0, is the number of updates with which this round commits at once, in place of the job's number.
	Enough int `json:"enough,omitempty"`
	// Private marks a round of a private job. It may have no clients, commits with any number of updates, and is charged
	// to [State.Spent] when it does.
	Private bool `json:"private,omitempty"`
	// Configs holds, by rank, the JSON object of further settings that a steering process gave the client. It may be nil.
	Configs []string `json:"configs,omitempty"`
	// Sessions holds, by rank, the public session key of the client's process, in a job with a secure sum.
	Sessions []string `json:"sessions,omitempty"`
}

// Config returns the further settings of the client at rank, or "" if it has none. r may be nil.
func (r *Round) Config(rank int) string {
	if r == nil || rank < 0 || rank >= len(r.Configs) {
		return ""
	}
	return r.Configs[rank]
}

// Lags reports whether the client at rank is a straggler that was invited in an earlier round.
func (r *Round) Lags(rank int) bool { return rank < len(r.Asked) && r.Asked[rank] < r.Step }

// AskedFor returns the step for which the client at rank was invited.
func (r *Round) AskedFor(rank int) uint64 {
	if r.Lags(rank) {
		return r.Asked[rank]
	}
	return r.Step
}

// First returns a copy of r that is truncated to its first places ranks, or nil if r is nil.
func (r *Round) First(places int) *Round {
	if r == nil {
		return nil
	}
	x := *r
	x.Clients, x.Asked = r.Clients[:min(len(r.Clients), places)], r.Asked[:min(len(r.Asked), places)]
	return &x
}

// Late returns the number of the round's clients that were invited in an earlier round.
func (r *Round) Late() (n int) {
	for rank := range r.Asked {
		if r.Lags(rank) {
			n++
		}
	}
	return n
}

// Client returns the client at rank, or −1 if there is none.
func (r *Round) Client(rank int) int {
	if r == nil || rank < 0 || rank >= len(r.Clients) {
		return -1
	}
	return r.Clients[rank]
}

// Who returns a label for messages: "client N" for the client at rank, or "rank N" if there is no client.
func (r *Round) Who(rank int) string {
	if client := r.Client(rank); client >= 0 {
		return fmt.Sprintf("client %d", client)
	}
	return fmt.Sprintf("rank %d", rank)
}

// Keeper returns the index of the shard that stores the opaque state of rank. In a federated round, the state belongs
// to the rank's client.
func (s *State) Keeper(rank, shards int) int {
	if client := s.Round.Client(rank); client >= 0 {
		rank = client
	}
	return rank % shards
}

// Longest returns the round's deadline as a duration; 0 means none.
func (r *Round) Longest() time.Duration { return time.Duration(r.Limit) * time.Millisecond }

func (r *Round) check(ranks int) error {
	if r == nil {
		return nil
	}
	if len(r.Clients) == 0 && !r.Private || len(r.Clients) > ranks || len(r.Asked) > len(r.Clients) || r.Limit < 0 || r.Enough < 0 {
		return fmt.Errorf("a round of %d clients, %d asked, for %d ranks", len(r.Clients), len(r.Asked), ranks)
	}
	for i, c := range r.Clients {
		if c < 0 || r.Private && c >= MaxRanks || i < len(r.Asked) && r.Asked[i] > r.Step {
			return fmt.Errorf("a round that asks client %d", c)
		}
	}
	return nil
}

// IsOpenAttempt reports whether the given attempt at a round is open.
func (s *State) IsOpenAttempt(timeline, step, try uint64) bool {
	return s.Open && s.Timeline == timeline && s.Round.Step == step && s.Round.Try == try
}
