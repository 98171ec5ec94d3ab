package local_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"tributary/client"
	"tributary/comm"
	"tributary/comm/wire"
	"tributary/job"
	"tributary/job/plan"
	"tributary/layout"
	"tributary/optim"
	"tributary/sim/local"
)

// counting starts a job of n parameters, each of which counts the updates if gradients are −1.
func counting(t testing.TB, n int, shadow optim.ShadowSpec) (*local.Cluster, *plan.Pipeline) {
	c, err := local.Start(t.Context(), local.Options{Servers: 2})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() }) // its context has ended by then
	s := job.Default()
	s.Name, s.Servers, s.Shards, s.Workers, s.Ranks, s.Steps, s.Checkpoint.Every = "count", 2, 4, 1, 1, 200, 0
	s.Model, s.Data = job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{n}}}}, job.Data{Name: "none"}
	s.Optimizer, s.Chunk = job.Optimizer{Rule: "sgd", Hyper: map[string]any{"lr": 1}, Shadow: shadow}, min(n/40, 1<<18)
	rec, err := c.Submit(t.Context(), job.NewRecord(s, nil))
	if err != nil {
		t.Fatal(err)
	}
	p, err := plan.Compile(rec)
	if err != nil {
		t.Fatal(err)
	}
	return c, p
}

func allAre(x []float32, want uint64) bool {
	return slices.Min(x) == float32(want) && slices.Max(x) == float32(want)
}

// A worker gets the shadow model of its step, and a follower never gets a mixture of two versions.
func TestFollow(t *testing.T) {
	const n, every = 400, 3
	c, p := counting(t, n, optim.ShadowSpec{Reference: true, Rate: 1, Every: every})
	g, ctx := errgroup.WithContext(t.Context())
	g.Go(func() error {
		w, err := client.Join(ctx, client.Options{Conn: c.Connect("w"), Job: "count", Worker: "w"})
		if err != nil {
			return err
		}
		defer w.Close()
		work, err := w.Pull(ctx)
		for err == nil {
			if x, err := w.Reference(ctx, &work); err != nil || !allAre(x, work.Version/every*every) {
				return fmt.Errorf("reference at version %d: %v, %v", work.Version, x, err)
			}
			work, err = w.PushPull(ctx, client.Contribution{Step: work.Step, Version: work.Version, Grad: slices.Repeat([]float32{-1}, n)})
		}
		if errors.Is(err, client.ErrDone) {
			return nil
		}
		return err
	})
	conn := c.Connect("follower")
	var have *client.Snapshot
	g.Go(func() (err error) {
		for final := false; !final; {
			if have, final, err = client.Follow(ctx, conn, conn, p, have); err != nil || !allAre(have.Params, have.Step) {
				return fmt.Errorf("followed to %v, %v", have, err)
			}
		}
		return nil
	})
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	if again, _, err := client.Follow(t.Context(), conn, conn, p, have); again != have || have.Step != 198 {
		t.Errorf("the last shadow is of %d updates; again: %v, %v", have.Step, again, err)
	}
}

// deaf is a connection that drops the coordinator's broadcasts.
type deaf struct{ comm.Conn }

func (c deaf) Subscribe(subject string, _ func(string, *wire.Message)) (comm.Subscription, error) {
	return c.Conn.Subscribe(subject, func(_ string, m *wire.Message) { m.Release() })
}

// A follower needs only the answer to its request, and does not wait for the coordinator's heartbeat.
func TestFollowWithoutBeacon(t *testing.T) {
	c, p := counting(t, 400, optim.ShadowSpec{Reference: true})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	conn := c.Connect("both")
	w, err := client.Join(ctx, client.Options{Conn: conn, Job: "count", Worker: "w"})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	if _, err := w.Pull(ctx); err != nil { // the job has begun
		t.Fatal(err)
	}
	if _, _, err := client.Follow(ctx, conn, deaf{conn}, p, nil); err != nil {
		t.Error(err)
	}
}

func TestFollowWithoutShadow(t *testing.T) {
	_, p := counting(t, 400, optim.ShadowSpec{})
	if _, _, err := client.Follow(t.Context(), nil, nil, p, nil); !errors.Is(err, client.ErrNoShadow) {
		t.Error(err)
	}
}

// BenchmarkFollow compares a follower's fetch of 25 M parameters with a new worker's first pull.
func BenchmarkFollow(b *testing.B) {
	c, p := counting(b, 25e6, optim.ShadowSpec{Reference: true})
	conn := c.Connect("reader")
	pull := func() {
		w, err := client.Join(b.Context(), client.Options{Conn: conn, Job: "count", Worker: "w", Replace: true})
		if err != nil {
			b.Fatal(err)
		}
		if _, err := w.Pull(b.Context()); errors.Join(err, w.Close()) != nil {
			b.Fatal(err)
		}
	}
	pull() // the job has begun
	b.Run("pull", func(b *testing.B) {
		for b.Loop() {
			pull()
		}
	})
	b.Run("follow", func(b *testing.B) {
		for b.Loop() {
			if _, _, err := client.Follow(b.Context(), conn, conn, p, nil); err != nil {
				b.Fatal(err)
			}
		}
	})
}
