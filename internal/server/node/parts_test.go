package node

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/client"
	"tributary/internal/core/ledger"
	"tributary/internal/test/bubble"
	"tributary/job"
	"tributary/job/plan"
	"tributary/layout"
)

// What fails at once starts again after growing pauses; what ran for long before it
// failed starts again soon.
func TestKeepUp(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		var pauses []time.Duration
		runs := 0
		keepUp(ctx, func(ctx context.Context) error {
			if runs++; runs == 12 {
				time.Sleep(time.Hour)
				return nil
			}
			if runs == 14 {
				cancel()
				return ctx.Err()
			}
			return errors.New("no luck")
		}, func(why error, again time.Duration) {
			if why == nil {
				t.Error("failed for no reason")
			}
			pauses = append(pauses, again)
		})
		if runs != 14 || len(pauses) != 13 || !slices.IsSorted(pauses[:11]) || pauses[0] != firstPause || pauses[10] != lastPause || pauses[11] != firstPause || pauses[12] != 2*firstPause {
			t.Errorf("%d runs, pauses %v", runs, pauses)
		}
	})
}

// flaky refuses the first subscriptions to some subjects.
type flaky struct {
	comm.Conn
	mu      sync.Mutex
	refuses map[string]int // guarded by mu
}

func (f *flaky) Subscribe(subject string, take func(string, *wire.Message)) (comm.Subscription, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.refuses[subject] > 0 {
		f.refuses[subject]--
		return nil, errors.New("not now")
	}
	return f.Conn.Subscribe(subject, take)
}

// A part of a job that fails is started again.
func TestPartsStartAgain(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	net, auth := comm.NewMemory(), authority.NewMemory(nil)
	s := job.Default()
	s.Name, s.Shards, s.Servers, s.Model = "parts", 3, 1, job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{300}}}}
	s.Data, s.Chunk, s.Optimizer.Rule = job.Data{Name: "none"}, 100, "sgd"
	s.Workers = 1
	data, control := net.Connect("data"), net.Connect("control")
	n, err := NewNode(Options{Compiler: plan.Compiler{}, Name: "ps-1", Dir: t.TempDir(), Auth: auth,
		Data:    &flaky{Conn: data, refuses: map[string]int{comm.ShardAll(s.Name, 1): 2}},
		Control: &flaky{Conn: control, refuses: map[string]int{comm.CoordAll(s.Name): 1}}})
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error)
	go func() { ended <- n.Run(ctx) }()
	defer func() {
		cancel()
		if err := errors.Join(<-ended, data.Close(), control.Close()); err != nil {
			t.Error(err)
		}
	}()
	for _, err := admin.Submit(ctx, auth, job.NewRecord(s, nil)); err != nil; _, err = admin.Submit(ctx, auth, job.NewRecord(s, nil)) {
		if !errors.Is(err, admin.ErrTooFewNodes) {
			t.Fatal(err)
		}
		admin.Sleep(ctx, time.Millisecond)
	}
	conn := net.Connect("w")
	defer func() { noError(t, conn.Close()) }()
	w, err := client.Join(ctx, client.Options{Conn: conn, Control: conn, Job: s.Name, Worker: "w"})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	if _, err := w.Pull(ctx); err != nil {
		t.Fatal(err)
	}
	if decided, err := admin.ReadDecided(ctx, auth, s.Name, ledger.State{}); err != nil || decided.Sum().Timeline != 3 {
		t.Errorf("%+v, %v: want a timeline for each start of the shard", decided.Sum(), err)
	}
}
