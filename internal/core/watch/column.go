package watch

import "slices"

// Column is a round in the page's grid of invited clients. Outcomes has a letter for each client: c (counted), e
// (expected later), d (dropped) or r (refused).
type Column struct {
	Round    uint64 `json:"round"`
	Clients  []int  `json:"clients"`
	Outcomes string `json:"outcomes"`

	change uint64 // the history's change counter when the round was added
}

// Column returns the round's clients and their outcomes.
func (r *Round) Column() Column {
	c, outcomes := Column{Round: r.Round, Clients: []int{}}, []byte{}
	for _, d := range r.Clients {
		c.Clients, outcomes = append(c.Clients, d.Client), append(outcomes, letter(d.Outcome))
	}
	c.Outcomes = string(outcomes)
	return c
}

func letter(outcome string) byte {
	switch outcome {
	case Counted:
		return 'c'
	case Expected: // The update may count in a later round.
		return 'e'
	case Failed, TooLate, LeftOut:
		return 'd'
	}
	return 'r'
}

// MaxSquares limits the clients in all rounds of a [Grid], each of which the page draws as a square.
const MaxSquares = 12 << 10

// Grid holds the latest rounds of a federated job. The zero value is empty.
type Grid struct {
	Columns []Column // the oldest first
	squares int
}

// Add appends a round, in place of that round and later ones if it is repeated after a rollback. It drops the oldest
// rounds beyond [MaxSquares], where a round without clients counts as one square.
func (g *Grid) Add(c Column) {
	for n := len(g.Columns); n > 0 && g.Columns[n-1].Round >= c.Round; n-- {
		g.squares -= max(1, len(g.Columns[n-1].Clients))
		g.Columns = g.Columns[:n-1]
	}
	g.Columns = append(g.Columns, c)
	g.squares += max(1, len(c.Clients))
	for len(g.Columns) > 1 && g.squares > MaxSquares {
		g.squares -= max(1, len(g.Columns[0].Clients))
		g.Columns = g.Columns[1:]
	}
}

// AddRound records the clients of a round.
func (h *History) AddRound(c Column) {
	h.changes++
	c.change = h.changes
	h.rounds.Add(c)
}

// since returns the rounds that were added after the given value of the change counter.
func (g *Grid) since(change uint64) []Column {
	if i := slices.IndexFunc(g.Columns, func(c Column) bool { return c.change > change }); i >= 0 {
		return slices.Clone(g.Columns[i:])
	}
	return nil
}
