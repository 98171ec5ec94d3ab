package job

import (
	"bytes"
	"errors"
	"strings"
	"testing"
)

// What a run has computed with stays as it is.
func TestCheckAmendment(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Spec)
		want   string
	}{
		"nothing":                {func(*Spec) {}, ""},
		"steps":                  {func(s *Spec) { s.Steps = 7 }, ""},
		"checkpoints":            {func(s *Spec) { s.Checkpoint.Every, s.Workers, s.Eval.Every = 9, 3, 8 }, ""},
		"a default that is said": {func(s *Spec) { s.Aggregate.By = "examples" }, ""},
		"another aggregation":    {func(s *Spec) { s.Aggregate.Rule = "median" }, "aggregate: cannot change in a run"},
		"another rule":           {func(s *Spec) { s.Optimizer.Rule = "lamb" }, "optimizer: cannot change in a run"},
		"two things":             {func(s *Spec) { s.Seed, s.Servers = 7, 9 }, "servers: cannot change in a run: it is fixed at submit; with servers: 0 a job takes all that join"},
	} {
		to := *Default()
		c.change(&to)
		err := Default().CheckAmendment(&to)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
		var ps Problems
		if name == "two things" && (!errors.As(err, &ps) || len(ps) != 2) {
			t.Errorf("%s: %d problems", name, len(ps))
		}
	}
}

// Checkpoints know their job by the record that it began with.
func TestOrigin(t *testing.T) {
	r := NewRecord(Default(), nil)
	began, err := r.Encode()
	if err != nil {
		t.Fatal(err)
	}
	for _, steps := range []uint64{700, 900} {
		s := *r.Spec
		s.Steps = steps
		if r, err = r.Amend(&s); err != nil {
			t.Fatal(err)
		}
		if b, err := r.Origin(); err != nil || !bytes.Equal(b, began) || r.Spec.Steps != steps {
			t.Errorf("%d steps: it began as %s, %v, want %s", steps, b, err, began)
		}
	}
}
