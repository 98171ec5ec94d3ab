package client

import (
	"slices"
	"time"

	"tributary/comm/wire"
)

// joining obtains and keeps the session's incarnation, and holds what servers have said about its waits.
type joining struct {
	*core
	enrolled *registration

	topInc     uint64        // highest incarnation ever allotted to this process
	record     []byte        // the job's record, as the worker first received it
	quietSince time.Duration // time of the last message from this submission, or of the last probe for one
	joinAt     time.Duration // time of the last join request; 0 if none was sent
	joinWait   time.Duration // delay before the next join request
	beatInc    uint64        // incarnation in the last heartbeat
	beatFrom   time.Duration // when beatInc was allotted
	waitText   string
	cause      string // what blocks the whole job, as the coordinator last said
	causeAt    time.Duration
}

// join sends a join request to the coordinator, with exponential backoff, because an unanswered worker is either early
// or one of many.
func (j *joining) join() {
	if j.joinAt != 0 && j.now-j.joinAt < j.joinWait {
		return
	}
	if j.joinAt == 0 {
		j.joinWait = j.cfg.Retry
	}
	j.joinAt = max(j.now, 1)
	j.joinWait = min(2*j.joinWait, 16*j.cfg.Retry)
	h := j.header(wire.Join)
	h.Seq, h.Incarnation, h.Text = j.cfg.Nonce, j.topInc, ownVersions
	if j.cfg.Replace && j.plan == nil {
		h.Replace = 1
	}
	j.toCoord(h, nil)
}

// askIfQuiet requests decisions when no message has arrived for a while. This detects a resubmitted job that has
// already finished, whose coordinator answers requests but not heartbeats.
func (j *joining) askIfQuiet() {
	if j.inc != 0 && j.now-j.quietSince >= resubmittedAfter {
		h := j.header(wire.AskNews)
		h.Seq = j.led.N + 1
		j.quietSince = j.now
		j.toCoord(h, nil)
	}
}

// handleRefusal handles a Welcome message that carries an error code.
func (j *joining) handleRefusal(m *wire.Message) {
	switch m.Code {
	case wire.ErrStaleInc: // the coordinator does not know this worker, so join again
		j.inc = 0
		j.joinAt = 0
	case wire.ErrNameInUse:
		if j.inc != 0 || j.plan != nil {
			j.err = ErrReplaced
		}
		j.waitText = m.Text
	case wire.ErrBusy: // the coordinator admits no workers at present, or the job waits for a disk
		if j.inc == 0 {
			j.waitText = m.Text
		} else {
			j.cause = m.Text
			j.causeAt = j.now
		}
	case wire.ErrForbidden:
		// A deposed coordinator may lack the decision that has registered this client. Older ones do not set Known.
		if _, registered := j.enrolled.clientNumber(); !registered || m.Known == 0 || m.Known >= j.led.N {
			j.err = m.Err()
		}
	default:
		j.err = m.Err()
	}
}

// isNewIncarnation reports whether the session may change to incarnation inc. It never returns to a lower one, whose
// discarded contributions could be mixed with recomputed ones (C8).
func (j *joining) isNewIncarnation(inc uint64) bool { return inc != j.inc && inc >= j.topInc }

// admit takes the incarnation that the Welcome message m allots.
func (j *joining) admit(m *wire.Message) {
	if j.record == nil {
		j.record = slices.Clone(m.Tail)
	}
	j.inc = m.Incarnation
	j.topInc = m.Incarnation
	j.waitText = ""
}

// noteMessage records that a message of the session's submission has arrived.
func (j *joining) noteMessage() { j.quietSince = j.now }

// noteBeat records that a heartbeat carries the current incarnation.
func (j *joining) noteBeat() {
	if j.inc != j.beatInc {
		j.beatInc = j.inc
		j.hastenBeats(j.now)
	}
}

// hastenBeats makes heartbeats frequent for a while, because the coordinator has to learn something from them.
func (j *joining) hastenBeats(now time.Duration) { j.beatFrom = now }

// setWaitText records what a server has said that the session waits for, or "" when that wait has ended.
func (j *joining) setWaitText(text string) { j.waitText = text }
