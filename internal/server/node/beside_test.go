package node

import (
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"testing"
	"testing/synctest"

	"golang.org/x/sync/errgroup"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/core/replica"
	"tributary/internal/server/coord"
	"tributary/internal/server/metrics"
	"tributary/internal/test/bubble"
	"tributary/job"
	"tributary/job/plan"
	"tributary/layout"
	"tributary/shard"
)

// slowDisk takes its time to remove cuts.
type slowDisk struct {
	checkpointStore
	dropped chan ledger.Kept
}

func (d slowDisk) Drop(_ int, kept *ledger.Kept) error {
	d.dropped <- *kept
	return nil
}

// Old cuts are removed beside the shard, which goes on meanwhile.
func TestDropBesideTheShard(t *testing.T) {
	disk := slowDisk{dropped: make(chan ledger.Kept)}
	d := &shardDriver{job: &jobRun{node: &Node{}, rec: &protocol.Job{}, log: slog.New(slog.DiscardHandler)}, store: disk}
	g, ctx := errgroup.WithContext(t.Context())
	outs := []shard.Out{{Kind: shard.DropCheckpoints, Kept: ledger.Kept{Timeline: 1}}}
	d.do(ctx, g, outs) // does not return if it waits for the disk
	outs[0] = shard.Out{}
	d.do(ctx, g, []shard.Out{{Kind: shard.DropCheckpoints, Kept: ledger.Kept{Timeline: 2}}})
	if a, b := <-disk.dropped, <-disk.dropped; a.Timeline+b.Timeline != 3 {
		t.Errorf("dropped by %+v and %+v", a, b)
	}
	noError(t, g.Wait())
}

// orderedDisk records the order of removals and new files. A removal lasts until release is closed.
type orderedDisk struct {
	checkpoint.Dir
	release chan struct{}
	done    chan string
}

func (d orderedDisk) RemovePart(shard int, id ledger.CheckpointID) error {
	<-d.release
	defer func() { d.done <- "remove" }()
	return d.Dir.RemovePart(shard, id)
}

func (d orderedDisk) Create(int, ledger.CheckpointID) (*checkpoint.Writer, error) {
	d.done <- "create"
	return nil, errors.New("the disk is full")
}

// The removal of a withdrawn file must not hit the next file of that name.
func TestWriteWaitsForWithdrawal(t *testing.T) {
	dir, id := checkpoint.Dir{Path: t.TempDir()}, ledger.CheckpointID{Timeline: 1, Step: 2}
	noError(t, dir.Mark(0))
	noError(t, dir.Save(0, id, nil))
	bubble.Test(t, func(t *testing.T) {
		disk := orderedDisk{dir, make(chan struct{}), make(chan string, 2)}
		d := &shardDriver{job: &jobRun{node: &Node{}, rec: &protocol.Job{}, log: slog.New(slog.DiscardHandler)}, store: disk}
		g, ctx := errgroup.WithContext(t.Context())
		d.do(ctx, g, []shard.Out{{Kind: replica.Withdraw, Cut: id}})
		go d.write(&shard.Out{Cut: id}, false)
		synctest.Wait()
		close(disk.release)
		if first := <-disk.done; first != "remove" {
			t.Error("the next write begins before the removal")
		}
		noError(t, g.Wait())
	})
	if files, _ := checkpoint.Find(dir.Path); len(files) != 0 {
		t.Errorf("the folder still has %v", files)
	}
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Error(err)
	}
}

// What the coordinator does all the time costs as much for thousands of workers as for
// none: the status, which lists them, is made for those who ask.
func TestStatusOnRequest(t *testing.T) {
	s := job.Default()
	s.Name, s.Model = "crowd", job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{300}}}}
	s.Data, s.Optimizer.Rule = job.Data{Name: "none"}, "sgd"
	pipe, err := plan.Compile(job.NewRecord(s, nil))
	if err != nil {
		t.Fatal(err)
	}
	net := comm.NewMemory()
	control := net.Connect("control")
	defer func() { noError(t, control.Close()) }()
	r := &jobRun{node: &Node{opts: Options{Compiler: plan.Compiler{}, Control: control, Auth: authority.NewMemory(nil)}}, rec: &protocol.Job{Name: s.Name}, pipe: pipe.Plan(), dir: t.TempDir(), log: slog.New(slog.DiscardHandler)}
	d := newCoordDriver(r, metrics.New(pipe.Plan(), t.TempDir(), r.log))
	if err := d.begin(t.Context(), &admin.Decided{}); err != nil {
		t.Fatal(err)
	}
	const workers = 5000
	for i := range uint64(workers) {
		name := fmt.Sprint("w", i)
		d.c.Handle(wire.NewMessage(wire.Header{Kind: wire.Join, Job: s.Name, Worker: name, Seq: i + 1}, nil, nil), d.now())
		d.c.Enlisted(name, i+1, 1, d.now())
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range 10 {
		d.hear(func([]coord.Out) {})
	}
	if runtime.ReadMemStats(&after); after.TotalAlloc-before.TotalAlloc > 10*workers {
		t.Errorf("10 looks at %d workers took %d bytes", workers, after.TotalAlloc-before.TotalAlloc)
	}
}
