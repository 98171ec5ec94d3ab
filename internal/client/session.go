package client

import (
	"errors"
	"fmt"
	"io"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/job"
	"tributary/job/plan"
)

// Session is the worker's side of the protocol as a pure state machine. The driver passes in messages, contributions
// and the time, and sends the [Out] messages that it returns. The fault simulation runs exactly this code.
//
// If nothing arrives for longer than a step takes, the session probes the shards about its pending pulls and pushes. A
// reply carries no tensor and travels the same connection as the tensors, so whatever is missing when it arrives was
// lost, and is pulled or pushed again under the same identity (docs/internals/protocol.md).
type Session struct {
	*core

	// A part writes only its own fields and those of core, and uses only parts that stand before it.
	enrolled  registration
	joining   joining
	ranks     rankSet
	retries   retries
	pulls     pulls
	lookups   lookups
	nodes     nodeSet
	validator validator
	encoder   encoder
	pushes    pushes

	learner   *Learner // replaces ranks, pulls and pushes in a job with fragments
	worked    bool     // the application was given work
	rewound   bool
	rewoundTo uint64
}

// SessionConfig configures a [Session]: the job, the worker's identity, and how memory is allocated.
type SessionConfig struct {
	Job     string
	Worker  string
	Nonce   uint64        // identifies this process; must not be 0
	Replace bool          // take the name over from a live process
	Retry   time.Duration // shortest delay before a retry
	// Submission is the only submission of the job that the worker joins; 0 means any.
	Submission job.SubmissionID
	// Open makes the plan from the job's record, normally [plan.Open].
	Open func(record []byte) (*plan.Worker, error)
	// Alloc, if set, allocates the memory that receives a version of the parameters.
	Alloc func(n int) []float32
	// Place, if set, fills dst, a part of Alloc's memory, from a payload. It reports whether it mapped the payload
	// instead of copying it. It must copy a payload that is in the memory of Buffer, which the application will reuse.
	Place func(dst []float32, payload []byte) (shown bool)
	// Buffer, if set, allocates memory of n values for a contribution. Drop releases a buffer that the session no
	// longer needs; other processes may still read it.
	Buffer func(n int) Buffer
	Drop   func(Buffer)
	// ServerAddress, if set, returns the address of a shard's server for messages to the user, or "".
	ServerAddress func(shard int) string
	// LANServer, if set, names the server of a shard if that is another machine in the local network, and otherwise
	// returns "". The shards of such a server share a flow-control window.
	LANServer func(shard int) string
	// OverTCP, if set, reports whether a shard is reached directly and without shared memory. Only such shards are asked
	// for previews.
	OverTCP func(shard int) bool
	// Reaches, if set, reports whether there is a direct connection to a shard's server, and whether that server is on
	// this machine. Such servers relay the messages of large nodes.
	Reaches func(shard int) (connected, local bool)
	// Unsummed leaves the checksums of contributions to the connection, which may not need them.
	Unsummed bool
	Packed   bool // see [Options.Packed]
	// SiteKeys, if set, make the session a site of a secure sum. Random is the source of its session key, and must be
	// nil, for the system's source, except in simulations.
	SiteKeys *SiteKeys
	Random   io.Reader
}

// Out is a message to send to shard Shard, or to the coordinator if Shard is −1. Tail, the payload, is valid until the
// next call into the session.
type Out struct {
	Shard int
	H     wire.Header
	Tail  []byte
	Peer  string // if set, the message goes to this worker of a decentralized job instead
}

// SessionStats holds a session's cumulative traffic and retry counters.
type SessionStats struct {
	Pushed   uint64 `json:"pushed"`    // contributions
	Repushed uint64 `json:"repushed"`  // chunks pushed again
	Pulls    uint64 `json:"pulls"`     // chunks asked for
	Repairs  uint64 `json:"repairs"`   // times that something was overdue
	Rewinds  uint64 `json:"rewinds"`   // rollbacks
	BytesOut uint64 `json:"bytes_out"` // payload bytes sent to shards
	BytesIn  uint64 `json:"bytes_in"`

	Confirmed    uint64 `json:"confirmed,omitempty"`      // chunks that came as previews
	Matched      uint64 `json:"matched,omitempty"`        // chunks that the worker's own result has replaced
	PeerBytesOut uint64 `json:"peer_bytes_out,omitempty"` // payload bytes sent to the nodes of other workers
	PeerDropped  uint64 `json:"peer_dropped,omitempty"`   // see [peers.Exchange.Dropped]
	PeerBytesIn  uint64 `json:"peer_bytes_in,omitempty"`  // payload bytes received from the large nodes of other workers
	PeersHeld    uint64 `json:"peers_held,omitempty"`     // the peak of [peers.LargeExchange.Held]
	Rounds       uint64 `json:"rounds,omitempty"`         // rounds that the worker's nodes have completed
}

// These errors report why a session ended or a contribution was discarded.
var (
	ErrDone     = errors.New("the job has finished")
	ErrStopped  = errors.New("the job was stopped")
	ErrHalted   = errors.New("the job halted")
	ErrReplaced = errors.New("another process took this worker's name")
	ErrNotMine  = errors.New("the rank or step is not (or no longer) this worker's to compute")
)

// NewSession returns a session that will ask to join.
func NewSession(cfg SessionConfig) *Session {
	if cfg.Retry == 0 {
		cfg.Retry = 100 * time.Millisecond
	}
	if cfg.Alloc == nil {
		cfg.Alloc = func(n int) []float32 { return make([]float32, n) }
	}
	if cfg.Place == nil {
		cfg.Place = func(dst []float32, payload []byte) bool { wire.CopyFloat32s(dst, payload); return false }
	}
	if cfg.Buffer == nil {
		cfg.Buffer = func(n int) Buffer { return Buffer{make([]float32, n), -1} }
	}
	if cfg.Drop == nil {
		cfg.Drop = func(Buffer) {}
	}
	s := &Session{core: &core{cfg: cfg, submission: submissionFilter{id: uint64(cfg.Submission)}}}
	s.enrolled = registration{core: s.core}
	s.joining = joining{core: s.core, enrolled: &s.enrolled}
	s.ranks = rankSet{core: s.core, served: map[int]*rankState{}, stateLoads: stateLoads{loaded: map[stateKey]loadedState{}}, servesFrom: noRanks}
	s.retries = retries{core: s.core, enrolled: &s.enrolled, ranks: &s.ranks}
	s.pulls = pulls{core: s.core, enrolled: &s.enrolled, ranks: &s.ranks}
	s.lookups = lookups{core: s.core, ranks: &s.ranks}
	s.nodes = nodeSet{core: s.core, ranks: &s.ranks}
	s.validator = validator{core: s.core}
	s.encoder = encoder{core: s.core, validator: &s.validator, feedback: map[int]*feedback{}}
	s.pushes = pushes{core: s.core, ranks: &s.ranks, pulls: &s.pulls, validator: &s.validator, encoder: &s.encoder}
	return s
}

// Handle processes and releases the message m, and returns the messages to send.
func (s *Session) Handle(m *wire.Message, now time.Duration) []Out {
	s.beginCall(now)
	s.partial = false
	if m.Job == s.cfg.Job && !s.timedOut() && s.screen(&m.Header) {
		s.recv(m)
	}
	m.Release()
	s.advance()
	return s.outs
}

// Advance returns the messages that can be sent now that the application has released the parameters of its last work.
func (s *Session) Advance(now time.Duration) []Out {
	s.beginCall(now)
	s.advance()
	return s.outs
}

// TickEvery returns the interval at which the driver should call Tick.
func (s *Session) TickEvery() time.Duration { return max(20*time.Millisecond, s.cfg.Retry/10) }

// Tick runs the session's timers and returns the messages to send. Call it about every [Session.TickEvery].
func (s *Session) Tick(now time.Duration) []Out {
	s.beginCall(now)
	s.advance()
	s.repair()
	s.lookups.repair()
	if s.Err() == nil {
		s.joining.askIfQuiet()
		s.nodes.tick()
		s.retries.tick()
		s.ranks.requestPieces()
	}
	return s.outs
}

// Err returns the reason why the session ended, or nil if it has not.
func (s *Session) Err() error {
	switch {
	case s.err != nil:
		return s.err
	case s.led.Behind():
		return nil // a missing decision may resume the job
	case s.led.Finished:
		return ErrDone
	case s.led.Halted:
		return s.haltError()
	case s.plan == nil && s.joining.waitText == "":
		return nil // The Welcome is on its way, and the step of a stop can be named only with its record.
	case s.led.AtStop() && !s.led.Moving && !s.finishesAtStop() && len(s.pushes.flight.all) == 0:
		return fmt.Errorf("%w at step %d: %s", ErrStopped, s.updateCount(s.led.SavedSteps()), s.led.Reason)
	}
	return nil
}

// finishesAtStop reports whether the stop that the job has reached is its end, as is a stop during its last step. The
// plan may be older than the steps of a job that was made longer.
func (s *Session) finishesAtStop() bool {
	return s.led.Final || s.plan != nil && s.plan.Steps > 0 && s.led.SavedSteps() == s.plan.Steps && s.led.Reason != ledger.MadeLonger
}

// Plan returns the job's plan, or nil before the coordinator's welcome.
func (s *Session) Plan() *plan.Worker { return s.plan }

// Ledger returns the job's state after the decisions that the session has received.
func (s *Session) Ledger() *ledger.State { return &s.led.State }

// Stats returns the running totals.
func (s *Session) Stats() SessionStats { return s.stats }

// Metric returns the message that reports the named value x of a step to the coordinator.
func (s *Session) Metric(step uint64, name string, x float64, now time.Duration) []Out {
	s.beginCall(now)
	h := s.header(wire.Metric)
	h.Step, h.Text, h.Value = step, name, x
	s.toCoord(h, nil)
	return s.outs
}
