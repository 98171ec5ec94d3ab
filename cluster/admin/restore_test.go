package admin

import (
	"encoding/json"
	"errors"
	"testing"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/server/restore"
	"tributary/job"
	"tributary/layout"
)

// orphanOf is a folder on a node of a job with one shard on ps-1.
func orphanOf(t testing.TB, node string, seed, submitted uint64, steps ...uint64) Orphan {
	s := job.Default()
	s.Name, s.Seed, s.Shards, s.Servers, s.Ranks, s.Data = "j", seed, 1, 1, 4, job.Data{Name: "none"}
	s.Model = job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{300}}}}
	rec := job.NewRecord(s, nil)
	rec.Owners, rec.Coordinator = []string{"ps-1"}, "ps-1"
	b, err := rec.Encode()
	if err != nil {
		t.Fatal(err)
	}
	o := Orphan{Holding: restore.Holding{Node: node}, Record: b, Submitted: submitted}
	for _, step := range steps {
		o.Files = append(o.Files, ledger.Part{Cut: ledger.CheckpointID{Timeline: 1, Step: step}})
	}
	return o
}

func TestRestoration(t *testing.T) {
	var r Restoration
	if err := r.plan([]Orphan{orphanOf(t, "ps-2", 1, 5, 20), orphanOf(t, "ps-1", 2, 9, 10)}, 100); err != nil || r.Step != 10 || r.Job.Spec.Seed != 2 {
		t.Errorf("beside an earlier job of the name: step %d, %v", r.Step, err)
	}
	if err := r.plan([]Orphan{orphanOf(t, "ps-1", 1, 5)}, 100); err != nil || r.Step != 0 {
		t.Errorf("a job that never began: step %d, %v", r.Step, err)
	}
	if err := r.plan([]Orphan{orphanOf(t, "ps-2", 1, 5)}, 100); !errors.Is(err, restore.ErrIncomplete) {
		t.Errorf("from a server that knows only the record: %v", err)
	}
}

// Folders of two submissions are never merged, even if the job files are equal. Folders of one submission are.
func TestRestorationKeepsSubmissionsApart(t *testing.T) {
	with := func(o Orphan, change func(*job.Record)) Orphan {
		rec, err := job.DecodeRecord(o.Record)
		if err == nil {
			change(rec)
			o.Record, err = rec.Encode()
		}
		if err != nil {
			t.Fatal(err)
		}
		return o
	}
	id := func(second int64) func(*job.Record) {
		return func(r *job.Record) { r.Submission = job.NewSubmissionID(time.Unix(1.8e9+second, 0), 0) }
	}
	amend := func(r *job.Record) { r.Began = r.Spec }
	early, late, restored := orphanOf(t, "ps-2", 1, 5, 20), orphanOf(t, "ps-1", 1, 9, 10), orphanOf(t, "ps-1", 1, 3, 10)
	restored.Decided.N = 1e12
	for name, c := range map[string]struct {
		a, b Orphan
		step uint64
	}{
		"two IDs":                           {with(early, id(1)), with(late, id(2)), 10},
		"two IDs, and revisions went back":  {with(early, id(2)), with(late, id(1)), 20},
		"one ID":                            {with(early, id(1)), with(late, id(1)), 20},
		"no IDs, two revisions":             {early, late, 10},
		"no IDs, one revision":              {early, orphanOf(t, "ps-1", 1, 5, 10), 20},
		"no IDs, amended":                   {early, with(late, amend), 20},
		"no IDs, restored in an old store":  {early, restored, 20},
		"an earlier release dropped the ID": {with(early, id(1)), with(late, amend), 20},
	} {
		var r Restoration
		if err := r.plan([]Orphan{c.a, c.b}, 2e12); err != nil || r.Step != c.step {
			t.Errorf("%s: step %d, want %d: %v", name, r.Step, c.step, err)
		}
	}
}

// FuzzHolding: whatever a server says that it has, a record that is made of it can be read.
func FuzzHolding(f *testing.F) {
	sound := orphanOf(f, "ps-1", 1, 5)
	f.Add([]byte(`{"files":[{"Cut":{"timeline":1,"step":5},"Shard":0}],"shardings":[{"timeline":1,"shards":1}],"decided":{"n":3,"timeline":1,"servers":[{"node":"a"}],"owners":[0]}}`))
	f.Add([]byte(`{"decided":{"n":3,"owners":[7]}}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		o, r := sound, Restoration{}
		err := json.Unmarshal(b, &o.Holding)
		if o.Node = sound.Node; err != nil || r.plan([]Orphan{o}, 100) != nil {
			return
		}
		if _, err := ledger.DecodeRecord(r.Decided.Encode()); err != nil {
			t.Error(err)
		}
	})
}
