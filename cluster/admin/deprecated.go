package admin

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/cluster/authority"
	"tributary/job"
	"tributary/watch"
)

// The types keep their released names, and the new names are the aliases, because apidiff does not follow a renamed
// type into other packages.

// StatusPoller polls a job's coordinator for its status and diagnoses what blocks the job, including which process is
// down if the coordinator does not reply. `ps status`, `ps up` and the live page use it. It is not safe for concurrent
// use.
type StatusPoller = Look

// Deprecated: Use [StatusPoller].
type Look struct {
	NATS *nats.Conn
	Job  *job.Record
	// Fates, if set, returns what is known about unresponsive nodes, by name.
	Fates func(ctx context.Context) map[string]NodeState

	last  watch.Status // the last status from the coordinator
	heard time.Time    // when last was current, or the time of the first poll if there is none
}

// NodeState describes the state of a node as its peers observed it, such as "is dead", and how long ago they did.
type NodeState = Fate

// Deprecated: Use [NodeState].
type Fate struct {
	Is  string
	Ago time.Duration
}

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
