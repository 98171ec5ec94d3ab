package client

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/job/plan"
	"tributary/peers"
	"tributary/protocol"
)

// welcome handles the coordinator's reply to a join request, which carries an incarnation and the job, or a refusal.
func (s *Session) welcome(m *wire.Message) {
	if m.Worker != s.cfg.Worker || m.Seq != s.cfg.Nonce {
		return
	}
	switch m.Code {
	case wire.OK:
	case wire.ErrStaleInc:
		s.inc, s.joinAt = 0, 0 // the coordinator does not know this worker, so join again
		return
	case wire.ErrNameInUse:
		if s.inc != 0 || s.plan != nil {
			s.err = ErrReplaced
		}
		s.waitText = m.Text
		return
	case wire.ErrBusy: // the coordinator admits no workers at present, or the job waits for a disk
		if s.inc == 0 {
			s.waitText = m.Text
		} else {
			s.cause, s.causeAt = m.Text, s.now
		}
		return
	case wire.ErrForbidden:
		// A deposed coordinator may lack the decision that has registered this client. Older ones do not set Known.
		if _, registered := s.ClientNumber(); !registered || m.Known == 0 || m.Known >= s.led.N {
			s.err = m.Err()
		}
		return
	default:
		s.err = m.Err()
		return
	}
	if s.inc == m.Incarnation || m.Incarnation < s.topInc {
		// Never return to a lower incarnation: its discarded contributions could be mixed with recomputed ones (C8).
		return
	}
	if s.plan == nil {
		if err := s.open(m.Tail, m.Text); err != nil {
			s.err = fmt.Errorf("job %q: %w", s.cfg.Job, err)
			return
		}
		s.record = slices.Clone(m.Tail)
	} else if s.checkAmended(m.Tail); s.err != nil {
		return
	}
	s.inc, s.topInc, s.waitText = m.Incarnation, m.Incarnation, ""
	s.applyAssignment()
	s.led.NoteExists(m.Known)
	s.fetchDecisions()
}

// open builds the plan from the job record that the coordinator sent, checks that the server's versions are compatible,
// and allocates the parameter buffers.
func (s *Session) open(record []byte, versions string) error {
	p, err := s.cfg.Open(record)
	if err != nil {
		return err
	}
	if err := plan.ReadVersions(versions).Check("the server", "this worker", p.Federated); err != nil {
		return err
	}
	if err := s.openSecureSum(p, record); err != nil {
		return err
	}
	s.plan = p
	if p.Retry > 0 {
		s.cfg.Retry = p.Retry
	}
	s.divide()
	if p.Closing.Fragments > 0 {
		s.learner = newLearner(s)
		return nil
	}
	if p.Network != nil {
		s.exchange = peers.NewExchange(p.Network, &s.led.State, s.cfg.Retry)
	}
	keep := 1 // as many as a shard keeps: two ranks served here may be that far apart
	if !s.async() {
		keep = 2*p.Staleness + 2 + len(p.Rule.Phases) - 1 + p.Rule.History()
	}
	if s.cfg.Alloc == nil {
		s.cfg.Alloc = func(n int) []float32 { return make([]float32, n) }
	}
	if s.cfg.Place == nil {
		s.cfg.Place = func(dst []float32, payload []byte) bool { wire.CopyFloat32s(dst, payload); return false }
	}
	if s.cfg.Buffer == nil {
		s.cfg.Buffer = func(n int) Buffer { return Buffer{make([]float32, n), -1} }
	}
	if s.cfg.Drop == nil {
		s.cfg.Drop = func(Buffer) {}
	}
	s.buffers.alloc, s.buffers.drop = func() Buffer { return s.cfg.Buffer(p.Layout.P) }, s.cfg.Drop
	s.dest.mu.Lock()
	defer s.dest.mu.Unlock()
	s.dest.job, s.dest.submission, s.dest.layout, s.dest.async = s.cfg.Job, s.submission.id, p.Layout, s.async()
	for range keep {
		x := newLanding(s.cfg.Alloc(p.Layout.P), p.Layout.Chunks())
		s.dest.landings = append(s.dest.landings, x)
		s.vers = append(s.vers, version{landing: x})
	}
	return nil
}

// divide recomputes the shards' chunk ranges if the current timeline has a different number of shards.
func (s *Session) divide() {
	if s.plan == nil || len(s.ranges) == s.led.Shards(s.plan.Shards) {
		return
	}
	s.ranges = s.plan.Layout.Shards(s.led.Shards(s.plan.Shards))
	s.heard = make([]time.Duration, len(s.ranges))
	s.probed = make([]time.Duration, len(s.ranges))
	s.credit = slices.Repeat([]int{s.plan.Window}, len(s.ranges))
}

// ownVersions is this program's version information. Every heartbeat carries it, because a new coordinator adopts
// workers without a Join.
var ownVersions = protocol.WorkerVersions()

// Beat returns the heartbeat to send every [Session.BeatEvery]. The driver must send it independently of tensors, so
// that they cannot delay it. ok is false until the session has joined.
func (s *Session) Beat() (h wire.Header, ok bool) {
	h = s.header(wire.Beat)
	h.Seq, h.Known, h.Text = s.cfg.Nonce, s.led.N, ownVersions
	s.offer(&h)
	if s.inc != s.beatInc {
		s.beatInc, s.beatFrom = s.inc, s.now
	}
	s.describeNodes(&h)
	return h, s.inc != 0
}

// BeatEvery returns the interval between heartbeats. It is short for a worker that has just joined, because the worker
// gets a rank only after a heartbeat shows that it has all decisions. It then grows, so that many idle workers do not
// overload the coordinator.
func (s *Session) BeatEvery() time.Duration {
	if len(s.ranks) == 0 && (s.inc == 0 || s.led.Behind() || s.now-s.beatFrom < 5*s.cfg.Retry) {
		return s.cfg.Retry / 2
	}
	return 3 * s.cfg.Retry
}

// Leave ends the session and returns the messages that inform the coordinator, so that the job does not wait for this
// worker.
func (s *Session) Leave() []Out {
	s.outs = s.outs[:0]
	h := s.header(wire.Leave)
	h.Seq = s.cfg.Nonce
	if s.bad != nil {
		s.toCoord(*s.bad, nil)
	}
	s.toCoord(h, nil)
	if s.err == nil {
		s.err = errLeft
	}
	s.settle(func(*contribution) (bool, error) { return false, errLeft })
	return s.outs
}

var errLeft = errors.New("the worker left the job")
