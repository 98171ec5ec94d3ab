package node_test

import (
	"fmt"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/comm/broker"
	"tributary/internal/client"
	"tributary/internal/core/ledger"
	"tributary/job"
	"tributary/layout"
	"tributary/sim/local"
)

func succeed(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

// BenchmarkLongJoin is a worker's way to its first step in a job that has made many decisions.
func BenchmarkLongJoin(b *testing.B) {
	for _, steps := range []int{10, 50_000} {
		b.Run(fmt.Sprint(steps), func(b *testing.B) {
			ctx := b.Context()
			c, err := local.Start(ctx, local.Options{})
			succeed(b, err)
			defer c.Close()
			s := job.Default()
			s.Model, s.Data = job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{4}}}}, job.Data{Name: "none"}
			s.Servers, s.Workers, s.Ranks, s.Steps, s.Recompute, s.Checkpoint.Every, s.Eval.Every = 1, 1, 1, 1e6, false, 0, 0
			_, err = c.Submit(ctx, job.NewRecord(s, nil))
			succeed(b, err)
			workers := 0
			work := func(steps int) {
				workers++
				name := fmt.Sprint("w", workers)
				conn := c.Connect(name)
				defer conn.Close()
				w, err := client.Join(ctx, client.Options{Conn: conn, Job: s.Name, Worker: name})
				succeed(b, err)
				defer w.Close()
				for range steps {
					x, err := w.Pull(ctx)
					succeed(b, err)
					succeed(b, w.Push(ctx, client.Contribution{Step: x.Step, Version: x.Version, Grad: make([]float32, 4), Examples: 1}))
				}
			}
			work(steps)
			for b.Loop() {
				work(1)
			}
		})
	}
}

// BenchmarkLongStore writes the record of a job with 100 ranks to a real broker, once per closed
// step, and reports the bytes in its stream. Choose the steps with -benchtime 100000x.
func BenchmarkLongStore(b *testing.B) {
	ctx := b.Context()
	server, err := broker.Start(broker.Options{})
	succeed(b, err)
	defer server.Close()
	nc, err := nats.Connect(server.URL())
	succeed(b, err)
	defer nc.Close()
	store, err := authority.OpenJetStream(ctx, nc, authority.JetStreamOptions{})
	succeed(b, err)
	ranks := make([]ledger.Member, 100)
	for i := range ranks {
		ranks[i] = ledger.Member{Worker: fmt.Sprint("worker-", i), Incarnation: uint64(i + 1)}
	}
	stands := admin.Decided{Record: &ledger.Record{State: ledger.State{Recent: 1}, Last: &ledger.Decision{N: 1, Kind: ledger.View, View: 1, Ranks: ranks}}}
	for step := uint64(0); b.Loop(); step++ {
		stands.Record = stands.With(&ledger.Decision{Kind: ledger.Close, Step: step, Ranks: ranks})
		stands.Revision, err = stands.Replace(ctx, store, "long", stands.Encode())
		succeed(b, err)
	}
	js, err := jetstream.New(nc)
	succeed(b, err)
	stream, err := js.Stream(ctx, "KV_tributary")
	succeed(b, err)
	b.ReportMetric(float64(stream.CachedInfo().State.Bytes), "stream-bytes")
}
