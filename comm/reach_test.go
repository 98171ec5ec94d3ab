package comm

import (
	"context"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
)

func TestDescribeMissing(t *testing.T) {
	of := func(broker string, peers ...string) Reach { return Reach{Broker: broker, Size: 3, Peers: peers} }
	for want, reports := range map[string][]Reach{
		"":                                     {of("a", "b", "c"), of("b", "a", "c"), {}},
		"no route between brokers a and c":     {of("a", "b"), of("b", "a", "c"), of("c", "b")},
		"no route between brokers b and c":     {{Broker: "b", Size: 3, Peers: []string{"a"}, Lost: []string{"c"}}},
		"broker c has routes to 0 of 2 others": {of("c")},
	} {
		if got := describeMissing(reports); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestReachAskerKeepsItsSubscriptionUntilAnAnswerIsMissing(t *testing.T) {
	s, err := server.NewServer(&server.Options{DontListen: true, NoLog: true, NoSigs: true})
	if err != nil {
		t.Fatal(err)
	}
	s.Start()
	defer s.Shutdown()
	nc, err := nats.Connect("", nats.InProcessServer(s), nats.Timeout(time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_, err = nc.Subscribe(ReachPrefix+"*", func(m *nats.Msg) {
		if m.Subject == ReachPrefix+"silent" {
			cancel()
			return
		}
		m.Respond([]byte(`{"broker":"` + m.Reply + `"}`))
	})
	if err != nil {
		t.Fatal(err)
	}
	asker := reachAsker{nc: nc}
	replySubject := func() string { return asker.ask(t.Context(), "a").Broker }
	first := replySubject()
	if second := replySubject(); first == "" || second != first {
		t.Errorf("two answers came on %q and %q, want one subject", first, second)
	}
	asker.ask(ctx, "silent")
	if third := replySubject(); third == "" || third == first {
		t.Errorf("after a missing answer the subject is %q, want a new one", third)
	}
}
