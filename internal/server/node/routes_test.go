package node

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"sync"
	"testing"
	"time"

	"tributary/checkpoint"
	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/comm/direct"
	"tributary/comm/wire"
	"tributary/internal/client"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/core/snapshot"
	"tributary/internal/test/bubble"
	"tributary/job"
	"tributary/job/plan"
	"tributary/layout"
)

// Files come from the holder's endpoint, or through the broker if that refuses. If the model is small, so that the
// files' sizes are unknown, their first pieces come through the broker.
// The endpoint accepts a shared secret, or an access token that it has sent through the broker.
func TestWayOfCopies(t *testing.T) {
	t.Run("small model", func(t *testing.T) { testWayOfCopies(t, 100, 2*checkpoint.PieceLen) })
	t.Run("large model", func(t *testing.T) { testWayOfCopies(t, checkpoint.PieceLen, 2000) })
}

// testWayOfCopies copies files of a model. With a direct connection, the broker may carry less than brokerBytes of each.
func testWayOfCopies(t *testing.T, parameters int, brokerBytes uint64) {
	const files, pieces = 3, 8
	model := &protocol.Plan{}
	model.Layout = &layout.Layout{P: parameters}
	for token, wantDirect := range map[string]bool{"same": true, "other": false, "access": true} {
		broker, inside := comm.NewMemory(), comm.NewMemory()
		e, err := direct.Listen("127.0.0.1:0", inside, direct.EndpointOptions{Credentials: direct.Credentials{Token: "same"}})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		var serving, fetching sync.WaitGroup
		serving.Go(func() { noError(t, e.Run(ctx)) })
		server := func(o Options) *transfers {
			o.Logger = slog.New(slog.DiscardHandler)
			o.Control = broker.Connect(o.Name + " control")
			x := newTransfers(&jobRun{node: &Node{opts: o}, rec: &protocol.Job{Name: "j", Origin: []byte("{}")}, pipe: model, dir: t.TempDir(), log: slog.New(slog.DiscardHandler)})
			x.addressWait = time.Minute // Without the address, pieces would come through the broker.
			x.isFit = func(string) bool { return true }
			_, err := o.Data.Subscribe(comm.FilesSubject("j", o.Name, "*"), x.handle)
			noError(t, err)
			t.Cleanup(func() { noError(t, errors.Join(o.Data.Close(), o.Control.Close())) })
			return x
		}
		dials, data := 0, broker.Connect("b")
		a := server(Options{Compiler: plan.Compiler{}, Name: "a", Data: direct.NewServerConn(broker.Connect("a"), inside), Direct: e.Address(""),
			Grant: e.Grant})
		o := Options{Compiler: plan.Compiler{}, Name: "b", Data: data, Dial: func(ctx context.Context, address string) (comm.Conn, error) {
			dials++
			return direct.Dial(ctx, address, direct.Client{Credentials: direct.Credentials{Token: token}})
		}}
		if token == "access" {
			o.DialWithToken = func(ctx context.Context, address, job, token string) (comm.Conn, error) {
				return direct.Dial(ctx, address, direct.Client{Name: "b"}.AsServer(job, token))
			}
		}
		b := server(o)
		for k := range files {
			p := ledger.Part{Cut: ledger.CheckpointID{Timeline: 1, Step: 5}, Shard: k}
			raw := bytes.Repeat([]byte{1, 2, byte(k)}, pieces*checkpoint.PieceLen/3)
			noError(t, errors.Join(a.job.folder().Mark(k), a.job.folder().Save(k, p.Cut, []snapshot.Section{{Name: "rank/0", Raw: raw}})))
			fetching.Go(func() {
				_, err := b.job.folder().Receive(p, func(w io.WriterAt) error { return b.copy(ctx, w, p, "a") })
				noError(t, err)
			})
		}
		fetching.Wait()
		if got := data.Stats().BytesIn; got < files*brokerBytes != wantDirect || !wantDirect && dials != 1 || b.ways["a"].conn != nil {
			t.Errorf("%s token: %d bytes through the broker, %d attempts to connect, way %+v", token, got, dials, b.ways["a"])
		}
		cancel()
		serving.Wait()
	}
}

// A copy may take longer than an access token lasts, so the server renews the token until the copy has ended.
func TestTokenIsRenewedDuringCopies(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		broker := comm.NewMemory()
		control, holder := broker.Connect("b"), broker.Connect("a")
		defer control.Close()
		defer holder.Close()
		requests := make(chan wire.Kind, 100)
		_, err := holder.Subscribe(comm.FilesSubject("j", "a", "b"), func(_ string, m *wire.Message) {
			requests <- m.Kind
			m.Release()
		})
		noError(t, err)
		o := Options{Name: "b", Control: control, DialWithToken: func(context.Context, string, string, string) (comm.Conn, error) {
			return comm.NewMemory().Connect("direct"), nil
		}}
		b := newTransfers(&jobRun{node: &Node{opts: o}, rec: &protocol.Job{Name: "j"}, pipe: &protocol.Plan{}, log: slog.New(slog.DiscardHandler)})
		w := b.enter("a")
		b.connect(t.Context(), w, "a", "address")
		<-time.After(time.Minute + time.Second) // in virtual time
		w.leave(t.Context())
		<-time.After(time.Minute)
		if want := addressAttempts + int(time.Minute/renewTokenEvery); len(requests) != want || <-requests != wire.AskAddress { // The holder never answers.
			t.Errorf("%d requests through the broker, want %d for the address", len(requests), want)
		}
	})
}

// Two jobs copy checkpoints or replicate shards between servers whose endpoints refuse connections.
func TestUnreachableServerIsNamedOnce(t *testing.T) {
	for name, spec := range map[string]struct{ params, replicas int }{"copies": {checkpoint.PieceLen / 2, 1}, "streams": {300, 2}} {
		bubble.Test(t, func(t *testing.T) {
			logs := map[string]*lines{"a": {}, "b": {}}
			h := &hall{t: t, dial: comm.NewMemory().Connect, auth: authority.NewMemory(nil), dir: t.TempDir()}
			h.editOptions = func(o *Options) {
				o.Logger = slog.New(slog.NewTextHandler(logs[o.Name], nil))
				o.Direct = o.Name + ".example:4300 more"
				o.Dial = func(context.Context, string) (comm.Conn, error) { return nil, errors.New("connection refused") }
			}
			resize := func(s *job.Spec) {
				s.Servers, s.Replicas, s.Chunk = 2, spec.replicas, spec.params/2
				s.Model.Tensors[0].Shape = []int{spec.params}
			}
			for server := range logs {
				_, stop := h.start(server)
				defer stop()
			}
			for _, job := range []string{"first", "second"} {
				h.submit(job, 2, resize)
				if err := h.train("w1"); !errors.Is(err, client.ErrDone) {
					t.Fatal(err)
				}
			}
			for server, other := range map[string]string{"a": "b", "b": "a"} {
				want := "--direct-at of tributary serve)\" server=" + other + " address=" + other + ".example:4300 err=\"connection refused\""
				if got := logs[server].count(want); got != 1 {
					t.Errorf("%s: server %s warns %d times", name, server, got)
				}
			}
		})
	}
}
