package node

import (
	"strings"
	"testing"

	"tributary/job"
	"tributary/job/plan"
	"tributary/layout"
	"tributary/ledger"
)

// Two jobs were placed on the same free memory. The first shard that starts reserves it for its whole job.
func TestJobsDoNotShareFreeMemory(t *testing.T) {
	n, err := NewNode(Options{Compiler: plan.Compiler{}, Name: "ps-1", Dir: t.TempDir()})
	noError(t, err)
	var runs []*jobRun
	for _, name := range []string{"a", "b"} {
		s := job.Default()
		s.Name, s.Shards, s.Servers, s.Data = name, 2, 1, job.Data{Name: "none"}
		s.Model = job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{50e6}}}}
		rec := job.NewRecord(s, nil)
		rec.Owners = []string{"ps-1", "ps-1"}
		encoded, err := rec.Encode()
		noError(t, err)
		j, err := n.opts.Compiler.Decode(encoded)
		noError(t, err)
		r, err := newJobRun(n, j)
		if err != nil {
			t.Fatal(err)
		}
		runs = append(runs, r)
	}
	a, b, start := runs[0], runs[1], &ledger.State{}
	n.opts.Memory = a.pipe.Takes(2, 2) + a.pipe.Holds(2, 2)*3/4 // room for three of the four shards
	first, err := a.reserveMemory(start, false)
	noError(t, err)
	if _, err := b.reserveMemory(start, false); err == nil || !strings.Contains(err.Error(), "other jobs leave") {
		t.Fatalf("the second job starts: %v", err)
	}
	second, err := a.reserveMemory(start, false)
	noError(t, err)
	first()
	second()
	if held := n.holds.Load(); held != 0 {
		t.Errorf("%d bytes stay reserved", held)
	}
	_, err = b.reserveMemory(start, false)
	noError(t, err)
}
