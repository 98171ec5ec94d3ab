package job

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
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

func TestAmendmentOfSections(t *testing.T) {
	base := func() *Spec {
		s := Default()
		s.Optimizer.Groups = []Group{{Match: []string{"w"}}}
		s.Embeddings = map[string]Embedding{"a.b": {Dim: 4}}
		s.Federated = Federated{Clients: 10, Rounds: 3, FractionTrain: 0.5, MinTrainNodes: 1, Invite: 1}
		return s
	}
	rate := map[string]any{"lr": 0.5}
	for want, change := range map[string]func(*Spec){
		"optimizer.groups.0.hyper.lr from its default to 0.5":                   func(s *Spec) { s.Optimizer.Groups[0].Hyper = rate },
		"embeddings.a.b.hyper.lr from its default to 0.5":                       func(s *Spec) { s.Embeddings["a.b"] = Embedding{Dim: 4, Hyper: rate} },
		"federated.min_train_nodes from 1 to 5":                                 func(s *Spec) { s.Federated.MinTrainNodes = 5 },
		"federated: cannot change in a run: its rounds have room for 5 clients": func(s *Spec) { s.Federated.MinTrainNodes = 6 },
		"embeddings: cannot change":                                             func(s *Spec) { s.Embeddings["c"] = Embedding{Dim: 4, Expire: 3} },
		"optimizer: cannot change":                                              func(s *Spec) { s.Optimizer.Hyper = map[string]any{"lr": 0.5, "beta1": 0.5} },
		"closing: cannot change":                                                func(s *Spec) { s.Closing.Deadline = 1 },
		"encoding: cannot change":                                               func(s *Spec) { s.Encoding.Push = TopK },
	} {
		from, to := base(), base()
		if strings.HasPrefix(want, "closing") { // Rounds wait for all clients, which keep state.
			from.RankState, from.Federated.FractionTrain, to.RankState, to.Federated.FractionTrain = true, 1, true, 1
		}
		change(to)
		changes := from.Changes(to)
		got := fmt.Sprint(changes)
		if err := from.CheckAmendment(to); err != nil {
			got = err.Error()
		} else if !reflect.DeepEqual(from.With(changes), to) || !reflect.DeepEqual(from, base()) {
			t.Errorf("%s: With gives %+v", want, from.With(changes))
		}
		if !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

// A table of an earlier release has not stored when its rows were pushed. They must not all expire when it gets an expiry.
func TestLaterExpiryOfOlderTable(t *testing.T) {
	s := Default()
	s.Embeddings = map[string]Embedding{"user": {Dim: 4}}
	old, now := &Record{Name: s.Name, Spec: s}, *s
	now.Embeddings = map[string]Embedding{"user": {Dim: 4, Expire: 5}}
	r, err := old.Amend(&now)
	if err != nil {
		t.Fatal(err)
	}
	if r.StartAges(s, 70); r.Amendment.ExpireFrom["user"] != 70 {
		t.Errorf("ages count from %v", r.Amendment.ExpireFrom)
	}
}
