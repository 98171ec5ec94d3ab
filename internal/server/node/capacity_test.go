package node

import (
	"strings"
	"testing"

	"tributary/internal/core/ledger"
	"tributary/job"
	"tributary/job/plan"
	"tributary/layout"
)

// largeRun returns a job whose two shards are both placed on n.
func largeRun(t *testing.T, n *Node, name string) *jobRun {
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
	noError(t, err)
	return r
}

// Two jobs were placed on the same free memory. The first shard that starts reserves it for its whole job.
func TestJobsDoNotShareFreeMemory(t *testing.T) {
	n, err := NewNode(Options{Compiler: plan.Compiler{}, Name: "ps-1", Dir: t.TempDir()})
	noError(t, err)
	a, b, start := largeRun(t, n, "a"), largeRun(t, n, "b"), &ledger.State{}
	n.opts.Memory = a.pipe.Takes(2, 2) + a.pipe.Holds(2, 2)*3/4 // room for three of the four shards
	first, err := a.reserveMemory(start, false)
	noError(t, err)
	if _, err := b.reserveMemory(start, false); err == nil || !strings.Contains(err.Error(), "other jobs leave") {
		t.Fatalf("the second job starts: %v", err)
	}
	second, err := a.reserveMemory(start, false)
	noError(t, err)
	// The states of the first job keep further shards of the second away, but not those that it was given.
	states := stateMemory{job: a}
	n.opts.Memory *= 3
	free := n.memoryFor(b)
	if states.set(1 << 25); n.offerFor(b) != free-1<<25 || n.offerFor(a) != n.opts.Memory || states.excess != "" {
		t.Errorf("%d of %d bytes are offered, and the excess is %q", n.offerFor(b), free, states.excess)
	}
	if states.set(free); n.offerFor(b) != b.pipe.Takes(2, 2) || !strings.Contains(states.excess, "--capacity") {
		t.Errorf("%d bytes are offered, and the excess is %q", n.offerFor(b), states.excess)
	}
	stateless := stateMemory{job: a}
	if stateless.set(0); stateless.excess != states.excess {
		t.Errorf("another shard of the job reports the excess %q", stateless.excess)
	}
	states.set(0)
	first()
	second()
	if held := n.holds.Load() + n.states.Load(); held != 0 {
		t.Errorf("%d bytes stay reserved", held)
	}
	_, err = b.reserveMemory(start, false)
	noError(t, err)
}

func TestCheckpointBufferLeavesRoomForTheWorkers(t *testing.T) {
	n, err := NewNode(Options{Compiler: plan.Compiler{}, Name: "ps-1", Dir: t.TempDir()})
	noError(t, err)
	r := largeRun(t, n, "a")
	n.opts.Memory = r.pipe.Takes(2, 2) + r.pipe.WorkersBytes(1)
	for _, machines := range []int{0, 1, 0} {
		n.opts.TrainingMachines = machines
		release, err := r.reserveMemory(&ledger.State{}, false)
		noError(t, err)
		if buffer := r.pipe.Buffer(r.spare(2), 2); (buffer > 0) != (machines == 0) {
			t.Errorf("with the workers on %d machines, the buffer has %d bytes", machines, buffer)
		}
		release()
		if kept := n.workers.Load(); kept != 0 {
			t.Errorf("a job without shards keeps %d bytes for its workers", kept)
		}
	}
}
