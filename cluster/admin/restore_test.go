package admin

import (
	"encoding/json"
	"errors"
	"testing"

	"tributary/cluster/restore"
	"tributary/job"
	"tributary/layout"
	"tributary/ledger"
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
		o.Files = append(o.Files, ledger.Part{Cut: ledger.CutID{Timeline: 1, Step: step}})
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
