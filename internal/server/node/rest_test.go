package node

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/client"
	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
	"tributary/internal/server/metrics"
	"tributary/job"
	"tributary/job/plan"
	"tributary/layout"
)

const patience = 2 * time.Minute // no wait of a test is longer, on the busiest machine

// hall is some nodes in this process, with a job of theirs.
type hall struct {
	t    *testing.T
	dial func(name string) comm.Conn
	auth authority.Authority
	dir  string
	rec  *job.Record
	pipe *plan.Pipeline

	editOptions func(*Options) // if set, changes each node before it starts
}

// start starts a node, which runs until stop.
func (h *hall) start(name string) (n *Node, stop func()) {
	h.t.Helper()
	data, control := h.dial(name+" data"), h.dial(name+" control")
	o := Options{Compiler: plan.Compiler{}, Name: name, Dir: filepath.Join(h.dir, name), Data: data, Control: control, Auth: h.auth, LeaseTTL: time.Minute}
	if h.editOptions != nil {
		h.editOptions(&o)
	}
	n, err := NewNode(o)
	if err != nil {
		h.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- n.Run(ctx) }() // until stop, which waits for it
	h.await("the server holds its lease", n.held.Load)
	return n, func() {
		cancel()
		noError(h.t, errors.Join(<-ended, data.Close(), control.Close()))
	}
}

func (h *hall) submit(name string, steps int, changes ...func(*job.Spec)) {
	h.t.Helper()
	s := job.Default()
	s.Name, s.Shards, s.Servers, s.Workers, s.Steps = name, 2, 1, 1, uint64(steps)
	s.Model = job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{300}}}}
	s.Data, s.Chunk, s.Optimizer.Rule = job.Data{Name: "none"}, 100, "adamw"
	s.Ranks = 1
	for _, change := range changes {
		change(s)
	}
	var err error
	h.await("the job is placed", func() bool {
		h.rec, err = admin.Submit(h.t.Context(), h.auth, job.NewRecord(s, nil))
		return !errors.Is(err, admin.ErrTooFewNodes)
	})
	if err != nil {
		h.t.Fatal(err)
	}
	if h.pipe, err = plan.Compile(h.rec); err != nil {
		h.t.Fatal(err)
	}
}

func (h *hall) await(what string, is func() bool) {
	h.t.Helper()
	for end := time.Now().Add(patience); !is(); admin.Sleep(h.t.Context(), time.Millisecond) {
		if time.Now().After(end) {
			h.t.Fatalf("not in time: %s", what)
		}
	}
}

// train serves the job to its end and returns why it ended.
func (h *hall) train(name string) error {
	h.t.Helper()
	conn := h.dial(name)
	defer func() { noError(h.t, conn.Close()) }()
	return h.serve(h.t.Context(), client.Options{Conn: conn, Job: h.rec.Name, Worker: name})
}

// serve is a worker's life; it returns why it ended.
func (h *hall) serve(ctx context.Context, o client.Options) error {
	w, err := client.Join(ctx, o)
	if err != nil {
		return err
	}
	defer func() { noError(h.t, w.Close()) }()
	for {
		work, err := w.Pull(ctx)
		if back := (*client.Rewound)(nil); errors.As(err, &back) {
			continue
		}
		if err != nil {
			return err
		}
		for _, r := range work.Ranks {
			if err := w.Push(ctx, client.Contribution{Rank: r, Step: work.Step, Version: work.Version, Grad: slices.Clone(work.Params), Loss: 1}); err != nil && !errors.Is(err, client.ErrNotMine) {
				return err
			}
		}
	}
}

// model reads the model as `tributary model` does.
func (h *hall) model() *client.Snapshot {
	h.t.Helper()
	conn := h.dial("reader")
	defer func() { noError(h.t, conn.Close()) }()
	ctx, cancel := context.WithTimeout(h.t.Context(), patience)
	defer cancel()
	s, err := client.Fetch(ctx, conn, conn, h.pipe)
	if err != nil {
		h.t.Fatal(err)
	}
	return s
}

func (h *hall) status(n *Node) watch.Status {
	h.t.Helper()
	s, err := n.status([]byte(h.rec.Name))
	if err != nil {
		return watch.Status{}
	}
	return s.(watch.Status)
}

func (h *hall) decisions() []*ledger.Decision {
	h.t.Helper()
	ds, err := metrics.ReadDecisions(filepath.Join(h.dir, h.rec.Coordinator, h.rec.Name))
	if err != nil {
		h.t.Fatal(err)
	}
	return ds
}

// resting reports whether no part of the job runs on a node.
func (h *hall) resting(n *Node) bool {
	n.mu.Lock()
	r := n.jobs[h.rec.Name]
	n.mu.Unlock()
	return r != nil && r.resting()
}

func (r *jobRun) resting() bool {
	if cd := r.coordinator(); cd == nil || !cd.rests.Load() {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.held) == 0
}

// A finished job goes to rest, also when its server starts again. It still tells how it
// ended, sends late workers home and hands out its model; none of that makes a decision. It
// goes on when somebody wants it to, from another checkpoint or with more steps.
func TestFinishedJobRests(t *testing.T) {
	defer func(rest, keep time.Duration) { restAfter, metrics.KeepEvery = rest, keep }(restAfter, metrics.KeepEvery)
	restAfter, metrics.KeepEvery = 600*time.Millisecond, 100*time.Millisecond // readers ask again after 200
	h := &hall{t: t, dial: comm.NewMemory().Connect, auth: authority.NewMemory(nil), dir: t.TempDir()}
	n, stop := h.start("ps-1")
	h.submit("done", 7)
	if err := h.train("w1"); !errors.Is(err, client.ErrDone) {
		t.Fatal(err)
	}
	first := h.model()
	ended := h.status(n)
	log := fmt.Sprint(len(h.decisions()))
	for _, turn := range []string{"after its end", "after a restart"} {
		h.await("the job rests "+turn, func() bool { return h.resting(n) })
		s := h.status(n)
		if s.State != watch.Finished || s.Step != 7 || s.Loss != 1 || len(s.Workers) != 1 || s.Workers[0].Name != "w1" || len(s.Shards) != 2 || !s.Shards[1].Present || s.Shards[1].Epoch != ended.Shards[1].Epoch || s.WaitingFor != nil {
			t.Errorf("%s the status is %+v", turn, s)
		}
		news, err := n.history([]byte("done"))
		if err != nil || len(news.(watch.News).Patches) == 0 || len(news.(watch.News).Events) == 0 {
			t.Errorf("%s the history is %+v, %v", turn, news, err)
		}
		if !h.resting(n) {
			t.Errorf("%s a look at the job woke it up", turn)
		}
		if got := h.model(); !slices.Equal(got.Params, first.Params) || got.Step != 7 || got.Timeline != first.Timeline {
			t.Errorf("%s the model is another one, of step %d on timeline %d", turn, got.Step, got.Timeline)
		}
		if err := h.train("late"); !errors.Is(err, client.ErrDone) {
			t.Errorf("%s a late worker hears %v", turn, err)
		}
		h.await("the job rests again "+turn, func() bool { return h.resting(n) })
		if now := fmt.Sprint(len(h.decisions())); now != log {
			t.Errorf("%s there are %s decisions, %s at its end", turn, now, log)
		}
		stop()
		n, stop = h.start("ps-1")
	}
	defer func() { stop() }()
	h.await("the job rests once more", func() bool { return h.resting(n) })
	if _, err := n.resume([]byte("done")); err == nil {
		t.Error("a finished job was resumed from its last step")
	}
	if _, err := n.resume([]byte("done start")); err != nil {
		t.Fatal(err)
	}
	if err := h.train("w2"); !errors.Is(err, client.ErrDone) {
		t.Fatal(err)
	}
	if again := h.model(); !slices.Equal(again.Params, first.Params) || again.Timeline <= first.Timeline {
		t.Errorf("made again, the model is another one, on timeline %d", again.Timeline)
	}
	h.await("the job rests after it was made again", func() bool { return h.resting(n) })
	longer := *h.rec.Spec
	longer.Steps = 9
	rec := *h.rec
	rec.Spec = &longer
	if _, _, err := admin.Amend(t.Context(), h.auth, &rec); err != nil {
		t.Fatal(err)
	}
	h.await("the longer job is loaded", func() bool { return h.status(n).State == watch.Stopped })
	if _, err := n.resume([]byte("done")); err != nil {
		t.Fatal(err)
	}
	if err := h.train("w3"); !errors.Is(err, client.ErrDone) {
		t.Fatal(err)
	}
	if s := h.status(n); s.Step != 9 {
		t.Errorf("made longer, the job ended at step %d", s.Step)
	}
}

// A job at rest tells where its shards can be reached without being woken: readers wait for
// that, and connections last no longer than they are confirmed.
func TestRestingJobTellsAddress(t *testing.T) {
	defer func(rest, keep time.Duration) { restAfter, metrics.KeepEvery = rest, keep }(restAfter, metrics.KeepEvery)
	restAfter, metrics.KeepEvery = 600*time.Millisecond, 100*time.Millisecond
	h := &hall{t: t, dial: comm.NewMemory().Connect, auth: authority.NewMemory(nil), dir: t.TempDir()}
	n, stop := h.start("ps-1")
	defer func() { stop() }()
	h.submit("done", 2)
	if err := h.train("w1"); !errors.Is(err, client.ErrDone) {
		t.Fatal(err)
	}
	h.await("the job rests", func() bool { return h.resting(n) })
	c := h.dial("reader")
	defer c.Close()
	told := make(chan wire.Kind, 10)
	if _, err := c.Subscribe(comm.WorkerSubject("done", "r"), func(_ string, m *wire.Message) { told <- m.Kind; m.Release() }); err != nil {
		t.Fatal(err)
	}
	if err := c.Publish(comm.ShardSubject("done", 1, "r"), &wire.Header{Kind: wire.AskAddress, Job: "done", Shard: 1, Worker: "r"}, nil); err != nil {
		t.Fatal(err)
	}
	select {
	case k := <-told:
		if k != wire.Address || !h.resting(n) {
			t.Errorf("told %v; the job rests: %t", k, h.resting(n))
		}
	case <-time.After(patience):
		t.Error("nobody answers")
	}
}

// A script that repeats its last save may ask for the ranks' states long after it has read the model.
func TestIdleJobGivesStates(t *testing.T) {
	defer func(rest, keep time.Duration) { restAfter, metrics.KeepEvery = rest, keep }(restAfter, metrics.KeepEvery)
	restAfter, metrics.KeepEvery = 600*time.Millisecond, 100*time.Millisecond
	h := &hall{t: t, dial: comm.NewMemory().Connect, auth: authority.NewMemory(nil), dir: t.TempDir()}
	n, stop := h.start("ps-1")
	defer stop()
	h.submit("done", 2)
	if err := h.train("w1"); !errors.Is(err, client.ErrDone) {
		t.Fatal(err)
	}
	h.await("the job is idle", func() bool { return h.resting(n) })
	conn := h.dial("reader")
	defer conn.Close()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	states, err := client.Reader{Data: conn, Control: conn}.FetchStates(ctx, h.pipe, 1)
	if err != nil || len(states.Heads) != 1 {
		t.Errorf("the states are %v, with the error %v", states, err)
	}
}
