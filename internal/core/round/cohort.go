package round

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"tributary/internal/base/rng"
	"tributary/internal/core/ledger"
)

// Cohorts holds the settings for sampling the clients of each federated round.
type Cohorts struct {
	Seed    uint64
	Clients int // number of clients, numbered from 0
	Places  int // clients invited per round, at most Clients
}

// Opening selects the clients for attempt try of the round at step. last is the previous round, or nil. A straggler
// from last whose update may still count keeps its rank. The other ranks go, in ascending order, to clients sampled
// from the rest. The sample depends only on the seed, step, try and the stragglers.
func (c Cohorts) Opening(g *Quorum, last *ledger.Round, step, try uint64) *ledger.Round {
	return c.openingWithout(nil, g, last, step, try)
}

// openingWithout is like [Cohorts.Opening], but selects none of the absent clients.
func (c Cohorts) openingWithout(absent map[int]bool, g *Quorum, last *ledger.Round, step, try uint64) *ledger.Round {
	r := &ledger.Round{Step: step, Try: try, Clients: make([]int, c.Places), Limit: g.LimitOf(try).Milliseconds()}
	stays, busy := make([]bool, c.Places), map[int]bool{}
	for rank := range r.Clients {
		if client := last.Client(rank); client >= 0 && !absent[client] && g.Asked(rank) < step && g.Stays(rank, step) {
			r.Clients[rank], stays[rank], busy[client] = client, true, true
		}
	}
	if len(busy) > 0 {
		r.Asked = make([]uint64, c.Places)
	}
	free := c.Places - len(busy)
	maps.Copy(busy, absent)
	drawn := Cohort(c.Seed, step+1, try, c.Clients, free, busy)
	for rank := range r.Clients {
		if stays[rank] {
			r.Asked[rank] = g.Asked(rank)
			continue
		}
		r.Clients[rank], drawn = drawn[0], drawn[1:]
		if r.Asked != nil {
			r.Asked[rank] = step
		}
	}
	return r
}

// Begin starts waiting for the clients of round r, with the round's deadline.
func (g *Quorum) Begin(r *ledger.Round, now time.Duration) {
	g.target, g.private = r.Enough, r.Private
	g.Open(r.Step, func(rank int) (uint64, bool) {
		if rank >= len(r.Clients) {
			return 0, false
		}
		return r.AskedFor(rank), true
	}, r.Longest(), now)
}

// Cohort samples the n clients that train in attempt try of a round, skipping busy ones, and returns them in ascending
// order. The result depends only on the arguments.
func Cohort(seed, round, try uint64, clients, n int, busy map[int]bool) []int {
	key := rng.New(seed, "cohort").With(round)
	if try > 0 {
		key = key.With(try)
	}
	return draw(key, clients, n, busy)
}

// Evaluators samples the n clients that evaluate the model after a round, and returns them in ascending order.
func Evaluators(seed, round uint64, clients, n int) []int {
	return EvaluatorsWithout(nil, seed, round, clients, n)
}

// EvaluatorsWithout is like [Evaluators], but samples none of the absent clients.
func EvaluatorsWithout(absent map[int]bool, seed, round uint64, clients, n int) []int {
	return draw(rng.New(seed, "judges").With(round), clients, n, absent)
}

// draw gives each client that is not busy a random number from key, and returns the n clients with the lowest numbers,
// in ascending order of client.
func draw(key rng.Key, clients, n int, busy map[int]bool) []int {
	type lot struct {
		x      uint64
		client int
	}
	var lots []lot
	// The numbers are uniform, so a threshold that passes a little over 2n clients nearly always suffices. Otherwise
	// the second iteration considers all clients.
	share := float64(2*n+64) / float64(max(1, clients-len(busy)))
	for most := uint64(min(share, 0.5) * 0x1p64); ; most = math.MaxUint64 {
		lots = lots[:0]
		for i := range clients {
			if x := key.Uint64(uint64(i)); x <= most && !busy[i] {
				lots = append(lots, lot{x, i})
			}
		}
		if len(lots) >= n || most == math.MaxUint64 {
			break
		}
	}
	slices.SortFunc(lots, func(a, b lot) int { return cmp.Or(cmp.Compare(a.x, b.x), a.client-b.client) })
	drawn := make([]int, n)
	for i := range drawn {
		drawn[i] = lots[i].client
	}
	slices.Sort(drawn)
	return drawn
}
