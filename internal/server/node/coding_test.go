package node

import (
	"testing"

	"tributary/comm/direct"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/job/plan"
)

func TestTermsOfCoding(t *testing.T) {
	run := func(memory int64, sets ...string) *jobRun {
		s := job.Default()
		for _, set := range append([]string{"name=j", "model={kind: tensors, tensors: [{name: w, shape: [1000000]}]}", "data={name: none}", "servers=2", "shards=2", "chunk=4096"}, sets...) {
			if err := jobfile.Set(s, set); err != nil {
				t.Fatal(err)
			}
		}
		p, err := plan.Compile(job.NewRecord(s, s.Model.Tensors))
		if err != nil {
			t.Fatal(err)
		}
		return &jobRun{node: &Node{opts: Options{Memory: memory}}, rec: &protocol.Job{}, pipe: p.Plan(), held: []*shardDriver{{shards: 2}}}
	}
	r := run(0)
	if c := r.coding(); c.Worker.Bytes != 4e6 || c.Server.Bytes < 4e6 || c.Server.Bytes > 4.1e6 || c.Server.Versions != 1 {
		t.Errorf("a server with half of 4 MB of parameters grants %+v", c)
	}
	if c := run(1).coding(); c.Server.Bytes != 0 || c.Worker.Bytes != 4e6 {
		t.Errorf("a server without spare memory grants %+v", c)
	}
	if r.measures.noteEnd(&ledger.State{Finished: true}); r.coding() != (direct.Coding{}) {
		t.Errorf("a finished job has %+v", r.coding())
	}
	r = run(0)
	r.pipe.Coding = nil
	if c := r.coding(); c != (direct.Coding{}) {
		t.Errorf("a job that must stay raw has %+v", c)
	}
}
