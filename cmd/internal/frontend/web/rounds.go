package web

import (
	"encoding/json"
	"slices"
	"strings"

	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/measure"
)

const (
	// maxPopulation limits the number of clients for which the page tracks whether a round has ever sampled them.
	maxPopulation = 1 << 20
	// someNever is the maximum number of never-sampled clients that the page lists by ID.
	someNever = 20
)

// rounds holds the latest rounds of a federated job, as read from its rounds.jsonl or from its coordinator.
type rounds struct {
	tail
	grid    watch.Grid
	newest  uint64
	clients int
	drawn   map[int]bool // nil if the job's first rounds are unknown
	results siteResults

	consensus *watch.Consensus // the latest distances of simulated nodes
	reported  []measure.Value  // the latest metrics that the job's own client processes reported
}

// roundNews is an update for a page's grid of clients. It replaces the columns from round number From onward.
type roundNews struct {
	From    uint64         `json:"from"`
	Most    int            `json:"most"` // the number of columns that the page keeps
	Columns []watch.Column `json:"columns"`
	Clients int            `json:"clients"` // the total number of clients; 0 if it is unknown which were never sampled
	Never   int            `json:"never"`   // the number of clients that no round has sampled
	Some    []int          `json:"some"`    // a few of those clients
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
		r.add(x.Column(), r.clients)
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

// add appends a round of a job with the given number of clients. A round with other clients, as in a damaged file,
// stays empty.
func (r *rounds) add(c watch.Column, clients int) {
	if r.clients = clients; c.Round == 1 {
		r.drawn = map[int]bool{}
	}
	if len(c.Outcomes) != len(c.Clients) || slices.ContainsFunc(c.Clients, func(i int) bool { return i < 0 || i >= clients }) {
		c.Clients, c.Outcomes = []int{}, ""
	}
	for _, i := range c.Clients {
		if r.drawn != nil && i < maxPopulation {
			r.drawn[i] = true
		}
	}
	r.grid.Add(c)
	r.newest = c.Round
}

// countAll adds the rounds up to the given one for a job that records none, because each waits for all its clients.
func (r *rounds) countAll(clients int, upTo uint64) {
	if clients < 1 || clients > maxPopulation || upTo == r.newest || upTo == 0 {
		return
	}
	c := watch.Column{Clients: make([]int, clients), Outcomes: strings.Repeat("c", clients)}
	for i := range c.Clients {
		c.Clients[i] = i
	}
	if r.drawn == nil {
		r.drawn = map[int]bool{}
	}
	fit := uint64(watch.MaxSquares / clients)
	for c.Round = max(min(r.newest+1, upTo), upTo-min(upTo-1, fit)); r.newest != upTo; c.Round++ {
		r.add(c, clients)
	}
}

// since returns the rounds after the given one, or all rounds if whole is set. It returns nil if there are none.
func (r *rounds) since(round uint64, whole bool) *roundNews {
	if whole {
		round = 0
	}
	if r.newest == round || r.newest == 0 {
		return nil
	}
	round = min(round, r.newest-1) // The job may have rolled back.
	all := r.grid.Columns
	i := slices.IndexFunc(all, func(c watch.Column) bool { return c.Round > round })
	n := &roundNews{From: round + 1, Most: len(all), Columns: slices.Clone(all[max(i, 0):]), Some: []int{}}
	if r.drawn == nil {
		return n
	}
	n.Clients = r.clients
	for c := range min(r.clients, maxPopulation) {
		if !r.drawn[c] {
			if n.Never++; len(n.Some) < someNever {
				n.Some = append(n.Some, c)
			}
		}
	}
	return n
}
