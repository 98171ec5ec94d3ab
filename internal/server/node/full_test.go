package node

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/internal/client"
	"tributary/internal/core/watch"
)

// lines are what a process logs.
type lines struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *lines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *lines) has(text string) bool { return l.count(text) > 0 }

func (l *lines) count(text string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), text)
}

// When the broker's store is full, the status, the workers and the metrics say so; a worker
// that comes is told, too. The job goes on, and records checkpoints as soon as there is room.
func TestFullStore(t *testing.T) {
	s, err := server.NewServer(&server.Options{Host: "127.0.0.1", Port: -1, JetStream: true, StoreDir: t.TempDir(), JetStreamMaxStore: 1 << 20, NoSigs: true, NoLog: true})
	if err != nil {
		t.Fatal(err)
	}
	s.Start()
	defer func() { s.Shutdown(); s.WaitForShutdown() }()
	if !s.ReadyForConnections(patience) {
		t.Fatal("the broker does not start")
	}
	h := &hall{t: t, dir: t.TempDir(), dial: func(name string) comm.Conn {
		c, err := comm.DialNATS(t.Context(), comm.Options{URL: s.ClientURL(), Name: name, Wait: patience})
		if err != nil {
			t.Fatal(err)
		}
		return c
	}}
	own := h.dial("test")
	defer func() { noError(t, own.Close()) }()
	auth, err := authority.OpenJetStream(t.Context(), comm.Raw(own), authority.JetStreamOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { noError(t, auth.Close()) }()
	h.auth = auth
	n, stop := h.start("ps-1")
	defer stop()
	h.submit("full", 1_000_000)
	logged := &lines{}
	train := func(name string, o client.Options) (end func()) {
		conn := h.dial(name)
		o.Conn, o.Job, o.Worker = conn, "full", name
		var work sync.WaitGroup
		ctx, cancel := context.WithCancel(t.Context())
		work.Go(func() { h.serve(ctx, o) })
		return func() { cancel(); work.Wait(); noError(t, conn.Close()) }
	}
	defer train("w1", client.Options{Logger: slog.New(slog.NewTextHandler(logged, nil))})()
	h.await("a checkpoint", func() bool { return h.status(n).Checkpoint > 0 })
	js, err := comm.Raw(own).JetStream()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := js.AddStream(&nats.StreamConfig{Name: "other", Subjects: []string{"other"}}); err != nil {
		t.Fatal(err)
	}
	for size := 64 << 10; size > 0; size /= 2 { // to the last bytes
		for err = nil; err == nil; {
			_, err = js.Publish("other", make([]byte, size))
		}
	}
	const want = "the broker's store is full"
	var status watch.Status
	h.await("the status says that the store is full", func() bool { status = h.status(n); return strings.Contains(status.Trouble, want) })
	h.await("the worker says it", func() bool { return logged.has(want) })
	told := &lines{}
	late := train("late", client.Options{OnWait: func(text string) { told.Write([]byte(text)) }})
	h.await("a late worker hears it", func() bool { return told.has(want) })
	late()
	if err := js.DeleteStream("other"); err != nil && !errors.Is(err, nats.ErrStreamNotFound) {
		t.Fatal(err)
	}
	h.await("checkpoints are recorded again", func() bool {
		now := h.status(n)
		return now.Trouble == "" && now.Checkpoint > status.Checkpoint
	})
}
