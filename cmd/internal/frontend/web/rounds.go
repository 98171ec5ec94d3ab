package web

import (
	"encoding/json"
	"slices"

	"tributary/job"
	"tributary/measure"
	"tributary/watch"
)

const (
	// maxSquares limits the squares that a page draws, one for each client in each round. The oldest rounds are dropped
	// first.
	maxSquares = 12 << 10
	// maxPopulation limits the number of clients for which the page tracks whether a round has ever sampled them.
	maxPopulation = 1 << 20
	// someNever is the maximum number of never-sampled clients that the page lists by ID.
	someNever = 20
)

// column is one round in the page's grid of sampled clients. Outcomes has a letter for each client: c (counted), e
// (expected later), d (dropped) or r (refused).
type column struct {
	Round    uint64 `json:"round"`
	Clients  []int  `json:"clients"`
	Outcomes string `json:"outcomes"`
}

// rounds holds the latest rounds of a federated job, as read from its rounds.jsonl.
type rounds struct {
	tail
	columns []column
	squares int
	newest  uint64
	clients int
	drawn   map[int]bool
	results siteResults

	consensus *watch.Consensus // the latest distances of simulated nodes
	reported  []measure.Value  // the latest metrics that the job's own client processes reported
}

// roundNews is an update for a page's grid of clients. It replaces the columns from round number From onward.
type roundNews struct {
	From    uint64   `json:"from"`
	Most    int      `json:"most"` // the number of columns that the page keeps
	Columns []column `json:"columns"`
	Clients int      `json:"clients"` // the total number of clients
	Never   int      `json:"never"`   // the number of clients that no round has sampled
	Some    []int    `json:"some"`    // a few of those clients
}

// read parses the new lines of rounds.jsonl. Each round adds a column to the grid, and its metrics to the curves in h.
// It reports whether lines that it has read before are gone, as they are when a study resumes from its latest save.
func (r *rounds) read(f *folder, spec *job.Spec, h *watch.History) (anew bool) {
	r.clients, _, _ = spec.Population()
	return r.tail.read(f, func(line []byte) {
		var x watch.Round
		if json.Unmarshal(line, &x) != nil || !isRound(&x) {
			return
		}
		r.results.add(&x)
		if x.Round == 0 { // The initial model has no place in the curves or in the grid.
			r.reported = x.ClientValues()
			return
		}
		if x.Loss != 0 { // It is 0 if the round is private, or if no client has reported one.
			h.Add("loss", 1, x.Round, 0, x.Loss)
		}
		if x.Apart != nil {
			h.Add(watch.ConsensusDistance, 1, x.Round, 0, x.Distance)
		}
		if x.Accuracy > 0 {
			h.Add("accuracy", 1, x.Round, 0, x.Accuracy)
		}
		// The objective, or the user's central evaluation, has its own metric. It comes before those of the clients,
		// because a history holds only a few curves.
		if len(x.Measures) > 0 && !spec.HasWorld() && (!spec.OwnWorkers() || spec.CallsClients()) && x.Measures[0].Name != measure.Accuracy.Name {
			h.Add(x.Measures[0].Name, 1, x.Round, 0, x.Measures[0].Value)
		}
		if spec.HasRegisteredClients() || spec.HasOwnNodes() {
			r.addClientValues(h, &x)
		}
		if len(x.NodeDistances) > 0 {
			r.consensus = &watch.Consensus{Round: x.Round, Nodes: x.NodeDistances}
		}
		if x.Apart != nil { // Every node takes part in every round, so there is no grid.
			return
		}
		c, outcomes := column{Round: x.Round, Clients: []int{}}, []byte{}
		for _, d := range x.Clients {
			if d.Client < 0 || d.Client >= min(r.clients, maxPopulation) {
				continue
			}
			c.Clients, outcomes = append(c.Clients, d.Client), append(outcomes, letter(d.Outcome))
			if r.drawn == nil {
				r.drawn = map[int]bool{}
			}
			r.drawn[d.Client] = true
		}
		c.Outcomes = string(outcomes)
		r.add(c)
	})
}

// isRound reports whether a decoded line is a round, or the clients' evaluation of the initial model.
func isRound(x *watch.Round) bool { return x.Round > 0 || x.Judged != nil }

// addClientValues adds the metrics that registered clients reported in round x to the curves, and keeps the latest.
func (r *rounds) addClientValues(h *watch.History, x *watch.Round) {
	values := x.ClientValues()
	for _, v := range values {
		h.Add(v.Name, 1, x.Round, 0, v.Value)
	}
	// A round in which the clients did not evaluate (x.Judged is nil) must not replace a longer list of metrics.
	if len(values) > 0 && (x.Judged != nil || len(values) >= len(r.reported)) {
		r.reported = values
	}
}

func letter(outcome string) byte {
	switch outcome {
	case watch.Counted:
		return 'c'
	case watch.Expected: // The update may count in a later round.
		return 'e'
	case watch.Failed, watch.TooLate, watch.LeftOut:
		return 'd'
	}
	return 'r'
}

func (r *rounds) add(c column) {
	if i := slices.IndexFunc(r.columns, func(old column) bool { return old.Round >= c.Round }); i >= 0 { // The round was repeated after a rollback.
		for _, old := range r.columns[i:] {
			r.squares -= len(old.Clients)
		}
		r.columns = r.columns[:i]
	}
	r.columns = append(r.columns, c)
	r.squares += len(c.Clients)
	r.newest = c.Round
	for len(r.columns) > 1 && r.squares > maxSquares {
		r.squares -= len(r.columns[0].Clients)
		r.columns = slices.Delete(r.columns, 0, 1)
	}
}

// since returns the rounds after the given one, or all rounds if whole is set. It returns nil if there are none.
func (r *rounds) since(round uint64, whole bool) *roundNews {
	if whole {
		round = 0
	}
	if r.newest == round {
		return nil
	}
	i := slices.IndexFunc(r.columns, func(c column) bool { return c.Round > round })
	n := &roundNews{From: round + 1, Most: len(r.columns), Columns: slices.Clone(r.columns[max(i, 0):]), Clients: r.clients, Some: []int{}}
	for c := range min(r.clients, maxPopulation) {
		if !r.drawn[c] {
			if n.Never++; len(n.Some) < someNever {
				n.Some = append(n.Some, c)
			}
		}
	}
	return n
}
