package web

import (
	"maps"
	"slices"

	"tributary/internal/core/watch"
	"tributary/measure"
)

// maxSiteRows limits the table of sites to the clients with the lowest numbers.
const maxSiteRows = 10_000

// siteResults holds what the rounds of a study say about each of its clients. The zero value is empty.
type siteResults struct {
	byClient map[int]siteResult
	metrics  []string // the names of the metrics, in the order of their first values
	isStudy  bool     // The rounds have named a site, or a client's evaluation. Those of a cluster do neither.
	version  int      // the number of rounds that were added
}

type siteResult struct {
	rounds     int    // the number of rounds that have counted its update
	lastRound  uint64 // the latest round that has counted its update or its evaluation
	evaluated  uint64 // the round of the evaluation
	evaluation watch.ClientEvaluation
}

// siteTable is the page's table of sites.
type siteTable struct {
	Clients int       `json:"clients"` // the number of all clients
	Metrics []string  `json:"metrics"`
	Rows    []siteRow `json:"rows"` // by number
}

type siteRow struct {
	Rounds    int    `json:"rounds"`
	LastRound uint64 `json:"last_round,omitempty"`
	// Evaluation has the round, the examples, the loss and the table's metrics of the client's latest evaluation, with
	// nil for a metric that it lacks.
	Evaluation []any `json:"evaluation,omitempty"`
}

// add takes the next round.
func (s *siteResults) add(x *watch.Round) {
	s.version++
	for _, c := range x.Clients {
		s.isStudy = s.isStudy || c.Site != ""
		if c.Outcome == watch.Counted {
			s.update(c.Client, x.Round, func(r *siteResult) { r.rounds++ })
		}
	}
	for _, e := range x.ClientEvaluations {
		s.isStudy = true
		s.addMetrics(e.Metrics)
		s.update(e.Client, x.Round, func(r *siteResult) {
			r.evaluated = x.Round
			r.evaluation = e
		})
	}
}

// update changes the result of a client that has taken part in a round.
func (s *siteResults) update(client int, round uint64, change func(*siteResult)) {
	if client < 0 || client >= maxSiteRows {
		return
	}
	if s.byClient == nil {
		s.byClient = map[int]siteResult{}
	}
	r := s.byClient[client]
	r.lastRound = round
	change(&r)
	s.byClient[client] = r
}

// addMetrics gives each new metric a column, and deletes the metrics for which the table has no room.
func (s *siteResults) addMetrics(metrics map[string]float64) {
	for _, name := range slices.Sorted(maps.Keys(metrics)) {
		switch {
		case slices.Contains(s.metrics, name):
		case len(s.metrics) < 2*measure.MaxMetrics && measure.ValidName(name):
			s.metrics = append(s.metrics, name)
		default:
			delete(metrics, name)
		}
	}
}

// table returns the table for a job with the given number of clients, or nil if the run is no study.
func (s *siteResults) table(clients int) *siteTable {
	if !s.isStudy {
		return nil
	}
	t := &siteTable{Clients: clients, Metrics: append([]string{}, s.metrics...), Rows: []siteRow{}}
	for client := range min(clients, maxSiteRows) {
		t.Rows = append(t.Rows, s.byClient[client].row(s.metrics))
	}
	return t
}

func (r siteResult) row(metrics []string) siteRow {
	row, e := siteRow{Rounds: r.rounds, LastRound: r.lastRound}, r.evaluation
	if e.Examples == 0 {
		return row
	}
	row.Evaluation = []any{r.evaluated, e.Examples, e.Loss}
	for _, name := range metrics {
		var value any
		if x, ok := e.Metrics[name]; ok {
			value = x
		}
		row.Evaluation = append(row.Evaluation, value)
	}
	return row
}
