package federated

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
	"tributary/internal/core/snapshot"
	"tributary/internal/core/watch"
)

// updatePrefix begins the names of the saved sections that hold the optimizer's state.
const updatePrefix = "update/"

// carried passes each named part of the optimizer's and the aggregator's state to a callback, which may save or
// overwrite it. The callback vector gets the float32 vectors, and the callback numbers gets the float64 scalars.
func (f *federation) carried(vector func(name string, x []float32), numbers func(name string, x []float64)) {
	for _, part := range []struct {
		name string
		of   interface {
			Carried(func(string, []float32), func(string, []float64))
		}
	}{{updatePrefix, f.run}, {"aggregate/", f.agg}} {
		part.of.Carried(func(name string, x []float32) { vector(part.name+name, x) }, func(name string, x []float64) { numbers(part.name+name, x) })
	}
}

// givenSection names the section of the saved state that holds f.given[step], the parameters sent to clients at step.
func givenSection(step uint64) string { return fmt.Sprintf("given/%d", step) }

// save starts to save the run's state between two rounds. It copies no vectors, so the next round must wait for the
// journal's writes before it changes the state of the aggregator, the optimizer or the clients.
func (f *federation) save() {
	if f.journal.dir == "" {
		return
	}
	f.saved = f.done
	var all []snapshot.Section
	f.carried(func(name string, x []float32) { all = append(all, snapshot.Section{Name: name, F32: x}) },
		func(name string, x []float64) { all = append(all, snapshot.Section{Name: name, F64: slices.Clone(x)}) })
	for _, step := range slices.Sorted(maps.Keys(f.given)) {
		all = append(all, snapshot.Section{Name: givenSection(step), F32: f.given[step]})
	}
	round := f.done
	f.journal.writes.start(func() error { return f.writeSave(round, all) })
}

// saveNew is like save, but does nothing unless a round has completed since the latest save.
func (f *federation) saveNew() {
	if f.done > f.saved {
		f.save()
	}
}

// saveCustom saves a [Custom] run that ends between two rounds. The user may resume it with other settings or sites,
// which must not apply to the completed rounds.
func (f *federation) saveCustom() {
	if f.custom != nil {
		f.saveNew()
	}
}

// writeSave saves the server's sections and the clients' states after a round.
func (f *federation) writeSave(round uint64, all []snapshot.Section) error {
	if f.states != nil {
		if err := f.states.f.Sync(); err != nil {
			return err
		}
		all = append(all, snapshot.Section{Name: clientsSection, Raw: f.states.at})
	}
	if err := f.saveRun(round, all); err != nil {
		return err
	}
	if f.states != nil {
		copy(f.states.saved, f.states.at)
	}
	return nil
}

// saveRun saves sections as the run's state after a round, together with the states that the user's clients keep.
func (s *simulation) saveRun(round uint64, sections []snapshot.Section) error {
	defer s.journal.noteSave(time.Now())
	save := func() error { return s.journal.save(round, sections) }
	if states := s.siteStates(); states != nil {
		return states.Save(round, save)
	}
	return save()
}

// siteStates returns [Custom.States], or nil for a built-in model.
func (s *simulation) siteStates() SiteStates {
	if s.custom == nil {
		return nil
	}
	return s.custom.States
}

// resume restores the run's saved state. The decider's state is not saved, so resume rebuilds it by deciding the
// completed rounds again, without training. It then calls the function before, if set, for each of those rounds.
func (f *federation) resume(before func(*watch.Round) error) error {
	j := f.journal
	if j.state == nil {
		return nil
	}
	f.carried(func(name string, x []float32) { copy(x, j.state[name].F32) }, func(name string, x []float64) { copy(x, j.state[name].F64) })
	for name, s := range j.state {
		var step uint64
		if n, _ := fmt.Sscanf(name, "given/%d", &step); n == 1 {
			f.given[step] = s.F32
		}
	}
	if f.states != nil {
		copy(f.states.at, j.state[clientsSection].Raw)
		copy(f.states.saved, f.states.at)
	}
	f.growMean(j.from.Periods.last().Spec.Federated.Clients)
	for j.state = nil; f.done < j.from.Round; f.done++ {
		if _, err := f.decideNext(); err != nil {
			return err
		}
	}
	if before == nil {
		return nil
	}
	return ReadRounds(j.dir, before)
}

// recall makes c look up what the hook Configure chose, and which updates were rejected, in the rounds before the last
// save. A resumed run can then repeat the decisions of those rounds without calling the hook or training.
func (j *journal) recall(c *clock) error {
	type attempt struct{ step, try uint64 }
	var open attempt
	choices, rejected := map[attempt]round.Choice{}, map[attempt][]int{}
	lines := bufio.NewScanner(io.NewSectionReader(j.decisions, 0, j.from.Decisions))
	for lines.Buffer(nil, math.MaxInt); lines.Scan(); {
		var d ledger.Decision // ledger.Decode is not used, because it refuses rounds that are too large for a cluster.
		if err := json.Unmarshal(lines.Bytes(), &d); err != nil {
			return fmt.Errorf("%s: %w", j.decisions.Name(), err)
		}
		if r := d.Round; r != nil {
			open = attempt{r.Step, r.Try}
			choices[open] = choiceOf(r)
		} else {
			rejected[open] = d.Rejected
		}
	}
	c.choose = func(step, try uint64) (round.Choice, error) { return choices[attempt{step, try}], nil }
	c.train = func(d *decided) error {
		for _, place := range d.counted() {
			if slices.Contains(rejected[attempt{d.open.Step, d.open.Try}], place) {
				d.Clients[place].Outcome = watch.NotFinite
			}
		}
		return nil
	}
	return lines.Err()
}

// choiceOf returns what the hook Configure chose for round r, which is nil for the job's own sample.
func choiceOf(r *ledger.Round) round.Choice {
	if r.Configs == nil {
		return nil
	}
	choice := round.Choice{}
	for rank, client := range r.Clients {
		choice[client] = []byte(r.Config(rank))
	}
	return choice
}
