package sitelink

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
)

func TestClaim(t *testing.T) {
	broker, err := server.NewServer(&server.Options{DontListen: true, NoSigs: true})
	if err != nil {
		t.Fatal(err)
	}
	broker.Start()
	defer broker.Shutdown()
	if !broker.ReadyForConnections(5 * time.Minute) {
		t.Fatal("the broker has not started")
	}
	nc, err := nats.Connect("", nats.InProcessServer(broker), nats.Timeout(5*time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	first, lose := context.WithCancel(t.Context())
	defer lose()
	if err := Claim(first, nc, testJob, lose); err != nil {
		t.Fatal(err)
	}
	// The claim of a script that has started later changes nothing. The subscription handles it before the next request.
	nc.Publish(claimSubject(testJob), []byte("9"))
	if err := Claim(t.Context(), nc, testJob, func() {}); !errors.Is(err, ErrNameTaken) || first.Err() != nil {
		t.Fatalf("a second claim: %v", err)
	}
	nc.Publish(claimSubject(testJob), []byte("0"))
	select {
	case <-first.Done():
	case <-time.After(5 * time.Minute):
		t.Error("the script keeps its name although an earlier one has it")
	}
}
