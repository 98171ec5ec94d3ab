package job

import (
	"math"
	"reflect"

	"tributary/internal/base/arguments"
	"tributary/internal/builtin/search"
	"tributary/measure"
)

// A search with search.command tunes a user's program. The job then has no model and no data of its own.

// commandMeasures returns the metrics that the trials of such a search report, the searched one first.
func (s *Spec) commandMeasures() (all []measure.Measure) {
	for _, column := range s.Search.Measured() {
		name, sign := search.Shown(column)
		m := measure.Measure{Name: name, Title: name, Better: measure.Lower}
		if sign < 0 {
			m.Better = measure.Higher
		}
		all = append(all, m)
	}
	return all
}

// checkCommand checks the fields of a search that are specific to a command.
func (s *Spec) checkCommand(c *checker) {
	x := &s.Search
	if !(x.Timeout >= 0 && x.Timeout < math.MaxInt32) {
		c.bad("search.timeout", "got %v, want the seconds that a trial may take, or 0", x.Timeout)
	}
	c.errors("search", x.CheckNames())
	c.between("search.command", len(x.Command), 1, maxCommandWords)
	if !x.Landscape.IsZero() {
		c.bad("search.landscape", "is of a built-in model: leave it out beside search.command")
	}
	if s.Model.Kind != NoModel || !reflect.DeepEqual(s.Data, Data{Name: noData}) {
		c.bad("search.command", "the command has its own model and data: leave out model and data")
	}
	if len(c.problems) == 0 {
		s.Served().check(c)
	}
}

// WithoutSecrets returns s with the form of its search's command that may be stored.
func (s *Spec) WithoutSecrets() *Spec {
	if !s.Search.RunsCommand() {
		return s
	}
	c := *s
	c.Search.Command = arguments.StoredCommand(s.Search.Command)
	return &c
}

// KeepingCommand returns s with the command of the job old, if that is another form of its own. The stored form
// depends on the release, and on the files that existed.
func (s *Spec) KeepingCommand(old *Spec) *Spec {
	now, was := s.Search.Command, old.Search.Command
	if len(now) == 0 || !arguments.SameArguments(now, was) || now[0] != was[0] {
		return s
	}
	c := *s
	c.Search.Command = was
	return &c
}

const maxCommandWords = 1000
