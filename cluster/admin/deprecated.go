package admin

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/cluster/authority"
	"tributary/job"
)

// Deprecated: Use [StatusPoller].
type Look = StatusPoller

// Deprecated: Use [NodeState].
type Fate = NodeState

// Deprecated: Use [EligibleServers].
func Able(ctx context.Context, a authority.Authority, s *job.Spec, need int, bytes int64) ([]string, error) {
	return EligibleServers(ctx, a, s, need, bytes)
}

// Deprecated: Use [Restart].
func Anew(ctx context.Context, a authority.Authority, rec *job.Record) error {
	return Restart(ctx, a, rec)
}

// Deprecated: Use [Continue].
func GoOn(ctx context.Context, nc *nats.Conn, rec *job.Record, from string) error {
	return Continue(ctx, nc, rec, from)
}

// Deprecated: Use [NATSRequester].
func Over(nc *nats.Conn) Requester { return NATSRequester(nc) }

// Deprecated: Use [Sleep].
func Pause(ctx context.Context, d time.Duration) bool { return Sleep(ctx, d) }

// Deprecated: Use [Requester].
type Asker = Requester
