package client

import (
	"errors"
	"fmt"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/protocol"
)

// handleWelcome handles the coordinator's reply to a join request, which carries an incarnation and the job, or a refusal.
func (s *Session) handleWelcome(m *wire.Message) {
	if m.Worker != s.cfg.Worker || m.Seq != s.cfg.Nonce {
		return
	}
	if m.Code != wire.OK {
		s.joining.handleRefusal(m)
		return
	}
	if !s.joining.isNewIncarnation(m.Incarnation) {
		return
	}
	if s.plan == nil {
		if err := s.open(m.Tail, m.Text); err != nil {
			s.err = fmt.Errorf("job %q: %w", s.cfg.Job, err)
			return
		}
	} else if s.checkAmended(m.Tail); s.err != nil {
		return
	}
	s.joining.admit(m)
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
	if err := protocol.ReadVersions(versions).Check("the server", "this worker", p.Federated); err != nil {
		return err
	}
	if err := s.encoder.openSecureSum(p, record); err != nil {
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
	s.nodes.open()
	s.pulls.open()
	s.pushes.open()
	return nil
}

// divide adapts the session to the number of shards of the current timeline.
func (s *Session) divide() {
	if s.divideChunks() {
		s.pushes.resetCredit()
	}
}

// ownVersions is this program's version information. Every heartbeat carries it, because a new coordinator adopts
// workers without a Join.
var ownVersions = protocol.OwnVersions().String()

// Beat returns the heartbeat to send every [Session.BeatEvery]. The driver must send it independently of tensors, so
// that they cannot delay it. ok is false until the session has joined.
func (s *Session) Beat() (h wire.Header, ok bool) {
	h = s.header(wire.Beat)
	h.Seq, h.Known, h.Text = s.cfg.Nonce, s.led.N, ownVersions
	s.enrolled.offer(&h)
	s.encoder.addSessionKey(&h)
	s.joining.noteBeat()
	s.nodes.describe(&h)
	return h, s.inc != 0
}

// BeatEvery returns the interval between heartbeats. It is short for a worker that has just joined, because the worker
// gets a rank only after a heartbeat shows that it has all decisions. It then grows, so that many idle workers do not
// overload the coordinator.
func (s *Session) BeatEvery() time.Duration {
	if len(s.ranks.served) == 0 && (s.inc == 0 || s.led.Behind() || s.now-s.joining.beatFrom < 5*s.cfg.Retry) {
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
	s.validator.repeatReport()
	s.toCoord(h, nil)
	if s.err == nil {
		s.err = errLeft
	}
	s.pushes.discardAll(errLeft)
	return s.outs
}

var errLeft = errors.New("the worker left the job")
