// Package federation runs federated and decentralized jobs whose clients and hooks are code in an attached process. Each
// of its operations calls that process, the parent, until the job ends (docs/internals/protocol.md).
package federation

import (
	"context"
	"maps"

	"tributary/cmd/internal/bridge/attach"
	"tributary/cmd/internal/bridge/training"
)

// Operations lists the federated requests. It implements [training.Options.Extension].
func Operations(s *training.Session) attach.Operations {
	all := attach.Operations{
		"simulate": withCalls(s, (*parent).simulate),
		"submit":   withCalls(s, (*parent).submitFederated, s.NeedsAdmin("tributary.submit")),
		"serve":    withCalls(s, (*parent).serveSites, s.NeedsAdmin("tributary.run_server")),
		"client":   withCalls(s, (*parent).runClient, s.NeedsCluster),
		"nodes":    withCalls(s, (*parent).runNodes, s.NeedsCluster),
		"steer":    withCalls(s, (*parent).steer, s.NeedsAdmin("tributary.steer")),
		opReturn:   attach.Do(strayReturn), // During a call, [parent.call] reads this request itself.
	}
	maps.Copy(all, relayOperations(s))
	return all
}

// withCalls returns the operation that runs a method of a new [parent].
func withCalls[Q, R any](s *training.Session, run func(*parent, context.Context, *Q) (R, error), guards ...attach.Guard) attach.Operation {
	return attach.WithCalls(func(ctx context.Context, answers <-chan string, q *Q) (R, error) {
		return run(&parent{Core: s.Core, session: s, lines: answers}, ctx, q)
	}, guards...)
}
