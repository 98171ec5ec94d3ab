package round

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"tributary/internal/core/ledger"
	"tributary/measure"
)

// Question is what a steered job asks of its user's hooks: who trains in a round, or what follows from a round.
type Question struct {
	// ID identifies the question in a submission. Every coordinator gives the same question the same ID.
	ID    string `json:"id"`
	Round uint64 `json:"round"` // from 1
	// Clients lists the connected clients in ascending order, before the round. It is nil after the round.
	Clients []int `json:"clients,omitempty"`
	// Model identifies the parameters after the round. Fit and Evaluation hold the clients' answers, by number.
	Model      ledger.CheckpointID    `json:"model"`
	Fit        map[int]measure.Answer `json:"fit,omitempty"`
	Evaluation map[int]measure.Answer `json:"evaluation,omitempty"`
	Lost       bool                   `json:"lost,omitempty"` // whether Fit was lost while the job was stopped
}

// Reply answers the [Question] with the same ID.
type Reply struct {
	ID     string `json:"id"`
	Choice Choice `json:"choice,omitempty"` // before the round
	Stop   bool   `json:"stop,omitempty"`   // after the round: the job finishes
}

// Choice holds the clients that train in a round, each with a JSON object of further settings. Nil leaves the choice to the job.
type Choice map[int]json.RawMessage

// MaxChoiceBytes limits the settings of all clients of a round, which are part of its decision.
const MaxChoiceBytes = 64 << 10

// Among reports whether all chosen clients are in the ascending list.
func (c Choice) Among(clients []int) bool {
	absent := func(client int) bool { _, found := slices.BinarySearch(clients, client); return !found }
	return !slices.ContainsFunc(slices.Collect(maps.Keys(c)), absent)
}

// Check returns an error unless a job can open a round with the choice. places is the size of its largest round.
func (c Choice) Check(places int, p StragglerPolicy, private bool) error {
	size := 0
	for client, config := range c {
		if size += len(config); len(config) == 0 || config[0] != '{' {
			return fmt.Errorf("configure gave client %d the config %.40s: want a dict", client, config)
		}
	}
	switch {
	case c == nil:
	case CheckChoosing(p, private) != nil:
		return CheckChoosing(p, private)
	case len(c) < max(1, p.Quorum):
		return fmt.Errorf("configure chose %d clients: want at least %d, or None for the job's own sample", len(c), max(1, p.Quorum))
	case len(c) > places:
		return fmt.Errorf("configure chose %d clients, and a round of this job has room for %d: choose fewer, or submit it with a larger federated.fraction_train", len(c), places)
	case size > MaxChoiceBytes:
		return fmt.Errorf("the configs from configure take %d bytes: want %d at most for all clients together", size, MaxChoiceBytes)
	}
	return nil
}

// CheckChoosing returns an error if a job takes no [Choice] at all.
func CheckChoosing(p StragglerPolicy, private bool) error {
	switch {
	case private:
		return errors.New("configure does not go with privacy, because the budget assumes a secret random sample: leave it out")
	case p.Late:
		return errors.New("configure does not go with closing.late: count, under which late clients keep their places: want closing.late: drop")
	}
	return nil
}

// NextTry returns the number of aborted attempts at the round that opens next.
func (m *Members) NextTry() uint64 {
	if r := m.led.Round; r != nil && r.Step == m.led.Next {
		return r.Try + 1
	}
	return 0
}

// ChosenOpening is like [Members.Opening] for a round that invites the clients of a valid choice that is not nil.
func (m *Members) ChosenOpening(c Choice) *ledger.Decision {
	r := &ledger.Round{Step: m.led.Next, Try: m.NextTry(), Clients: slices.Sorted(maps.Keys(c)), Limit: m.LimitOf(m.NextTry()).Milliseconds()}
	for _, client := range r.Clients {
		r.Configs = append(r.Configs, string(c[client]))
	}
	return &ledger.Decision{Kind: ledger.Open, Step: r.Step, View: m.led.View + 1, Round: r}
}
