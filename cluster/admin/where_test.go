package admin_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/micro"

	"tributary/cluster/admin"
	"tributary/comm/broker"
	"tributary/internal/server/ctl"
	"tributary/job"
)

// A command is repeated while the coordinator is busy or elsewhere, but not if the coordinator refuses it.
func TestCommandWaitsForCoordinator(t *testing.T) {
	b, err := broker.Start(broker.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	nc, err := nats.Connect(b.URL())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	replies := []string{"the coordinator is busy; try again", "node a " + admin.NotHere + " a job", "the job has ended", "one too many"}
	var asked atomic.Int32
	if _, err := nc.Subscribe(ctl.Subject("a")+".stop", func(m *nats.Msg) {
		text := replies[min(int(asked.Add(1)), len(replies))-1]
		if err := m.RespondMsg(&nats.Msg{Header: nats.Header{micro.ErrorCodeHeader: {"400"}, micro.ErrorHeader: {text}}}); err != nil {
			t.Error(err)
		}
	}); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	rec := job.NewRecord(job.Default(), nil)
	rec.Coordinator = "a"
	if err := admin.Command(ctx, nc, rec, "stop", "", nil); err != admin.Refusal("the job has ended") {
		t.Errorf("after %d requests: %v", asked.Load(), err)
	}
}
