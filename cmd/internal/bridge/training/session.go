// Package training is the session in which an attached process creates, joins, trains and reads jobs. Package attach is
// the connection to that process, the parent. Package client remains the only implementation of the protocol with the
// servers.
//
// operations.go lists every request with its handler.
package training

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"time"

	"github.com/gofrs/flock"

	"tributary/cluster/authority"
	"tributary/cmd/internal/bridge/attach"
	"tributary/comm"
)

// Options configure [Serve].
type Options struct {
	Offline       bool // There is no cluster, so the parent can only simulate.
	OneServer     bool // `tributary run` started the cluster, which never has a second server.
	Data, Control comm.Conn
	Authority     func(context.Context) (authority.Authority, error)
	Patience      time.Duration // the longest wait for servers and the job's coordinator
	Logger        *slog.Logger
	WorkerFile    *WorkerFile // nil unless the process has only a worker's credentials
	Machines      Machines    // sets the defaults of a new job
	Sharing       Sharing
	Journal       attach.Journal
	// StepTimeout, if set, replaces timeouts.step of the script and of the job.
	StepTimeout *time.Duration
	// Replicas, unless it is 0, applies to a new job whose script sets no replicas.
	Replicas int
	// Memory is this machine's memory in bytes, or 0 if it is unknown.
	Memory int64
	// Extension, if set, returns further operations, which build on the session.
	Extension func(*Session) attach.Operations
}

// Serve answers the parent's requests until the parent closes the socket, which is not an error.
func Serve(ctx context.Context, conn *attach.Conn, o Options) error {
	return NewSession(conn, o).serve(ctx, nil)
}

// Session holds the state of one parent. It opens and closes the parent's job, and leaves the other requests to its
// parts. Each part owns its state, and uses only earlier parts.
type Session struct {
	*member
	jobs       *jobs
	board      *boardState
	mirror     *mirrorState
	submitter  *submitter
	membership *membership
	follower   *follower
	learner    *learner
	tables     *tableState
	states     *rankStates
	rules      *ruleState
	estimates  *estimateState
	loop       *loop

	hosted       *hostConn     // nil unless this child has passed its script to a [Host]
	hostedScript *hostedScript // nil unless this session is part of a [Host]
	nameLock     *flock.Flock  // reserves the name of [Session.keepName] until this process ends
}

// NewSession returns the session of a parent that has sent no request yet.
func NewSession(conn *attach.Conn, o Options) *Session {
	core := &Core{Options: o, Conn: conn, Monitor: attach.NewMonitor(conn, o.Journal)}
	m := &member{Core: core}
	s := &Session{
		member:     m,
		jobs:       &jobs{core},
		board:      &boardState{Core: core},
		mirror:     &mirrorState{Core: core},
		submitter:  &submitter{core},
		membership: &membership{member: m},
		follower:   &follower{member: m},
		learner:    &learner{member: m},
		tables:     &tableState{member: m},
		states:     &rankStates{member: m},
		rules:      &ruleState{member: m},
		estimates:  &estimateState{member: m},
	}
	s.loop = &loop{member: m, membership: s.membership, tables: s.tables, states: s.states, rules: s.rules, estimates: s.estimates}
	return s
}

// serve answers the requests in first, and then the requests from the socket.
func (s *Session) serve(ctx context.Context, first []byte) error {
	defer s.Monitor.Close()
	defer s.close()
	defer s.membership.end()
	ops := s.operations()
	if s.Extension != nil {
		maps.Copy(ops, s.Extension(s))
	}
	err := s.Conn.Serve(ctx, first, attach.Service{Operations: ops, Failed: s.noteFailure, Explain: s.explain})
	if errors.Is(err, attach.ErrHandedOver) {
		return s.hosted.wait(ctx)
	}
	return err
}

// close leaves the job, so that other workers can take over the ranks at once.
func (s *Session) close() {
	s.mirror.close()
	s.loop.close()
	s.follower.unsubscribe()
	s.states.close()
	if s.worker == nil {
		return
	}
	if err := s.leave(); err != nil {
		s.Logger.Warn("leaving the job", "err", err)
	}
}
