package jobfile

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"tributary/internal/base/mistake"
	"tributary/internal/builtin/search"
	"tributary/job"
)

// first returns the sort key that makes fields that choose a rule or a kind (0) apply before other fields (1).
func first(field string) int {
	last := field[strings.LastIndex(field, ".")+1:]
	if last == "rule" || sorts[last] || field == "objective" || field == "estimate" {
		return 0
	}
	return 1
}

// checkSearch returns a problem for each searched field that does not exist or does not accept its values.
func checkSearch(s *job.Spec) (ps job.Problems) {
	if s.Search.RunsCommand() {
		return nil
	}
	for i := range s.Search.Over {
		if err := try(s, &s.Search.Over[i]); err != nil {
			ps = append(ps, job.Problem{Path: fmt.Sprintf("search.over[%d]", i), Text: err.Error()})
		}
	}
	return ps
}

// try returns an error if the searched field o cannot be set in s to each of its listed values, or to the middle of its
// range.
func try(s *job.Spec, o *search.Dimension) error {
	for x := range max(1, len(o.Values)) {
		setting := o.At(0.5)
		if len(o.Values) > 0 {
			setting = float32(x)
		}
		if err := Set(s.Trial(), o.Field+"="+o.Text(setting)); err != nil {
			return err
		}
	}
	return nil
}

// Over parses one dimension of a search of the job s, such as "optimizer.hyper.lr=0.001..1". The range is of integers
// if the field accepts only integers.
func Over(s *job.Spec, text string) (search.Dimension, error) {
	o, err := search.ParseDimension(text)
	if o.Field == "" {
		return o, err
	}
	if why := job.Unsearched(o.Field); why != "" {
		return o, fmt.Errorf("%s cannot be searched: %s", o.Field, why)
	}
	var refused job.Problems
	if errors.As(Set(s.Trial(), o.Field+"=1"), &refused) && slices.ContainsFunc(refused, func(p job.Problem) bool { return p.Kind == mistake.UnknownField }) {
		return o, refused
	}
	if err != nil {
		return o, fmt.Errorf("%s: %w", o.Field, err)
	}
	if whole := o; len(o.Values) == 0 && o.From == math.Trunc(o.From) && o.To == math.Trunc(o.To) {
		whole.Whole = true
		if middle := (o.From+o.To)/2 + 0.25; !takes(s, o.Field, middle) && takes(s, o.Field, math.Floor(middle)) {
			o = whole
		}
	}
	return o, try(s, &o)
}

// takes reports whether the job s accepts the value x for the field.
func takes(s *job.Spec, field string, x float64) bool {
	t := s.Trial()
	return Set(t, field+"="+strconv.FormatFloat(x, 'f', -1, 64)) == nil && t.Validate() == nil
}

// Misspelled returns an error if a search names a rule that does not exist, or a hyper-parameter that the job's rule
// lacks. It ignores values that are merely out of range, which fail as single trials.
func Misspelled(s *job.Spec) error {
	if s.Search.RunsCommand() {
		return nil
	}
	sortsVary := slices.ContainsFunc(s.Search.Over, func(o search.Dimension) bool { return first(o.Field) == 0 })
	for _, o := range s.Search.Over {
		for i, n := 0, max(1, len(o.Values)); i < n; i++ {
			t, ps := s.Trial(), job.Problems(nil)
			if Set(t, o.Field+"="+o.Text(o.At((float64(i)+0.5)/float64(n)))) != nil || !errors.As(t.Validate(), &ps) {
				continue
			}
			if kind := ps[0].Kind; kind == mistake.UnknownName || !sortsVary && kind == mistake.UnknownHyper {
				return ps[:1]
			}
		}
	}
	return nil
}
