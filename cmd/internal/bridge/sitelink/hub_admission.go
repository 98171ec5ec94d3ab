package sitelink

import (
	"fmt"

	"tributary/comm/wire"
	"tributary/internal/base/pieces"
	"tributary/internal/core/protocol"
)

// redirect answers a Join, with which every site begins. Only a site that knows the error code goes on with Attend, so
// the text is for all other processes.
func (h *Hub) redirect(m *wire.Message) {
	h.send(m.Worker, &wire.Header{Kind: wire.Welcome, Job: h.opts.Job, Worker: m.Worker, Seq: m.Seq, Code: wire.ErrScripted,
		Text: "the job's server is tributary.run_server, which only tributary.run_client can join"}, nil)
}

// attend answers a site's heartbeat, and offers the parcel that its process lacks.
func (h *Hub) attend(m *wire.Message) {
	s := h.byName[m.Worker]
	if code, text := h.refusal(s, m); code != wire.OK {
		if code == wire.ErrForbidden {
			h.refused = text
		}
		h.send(m.Worker, &wire.Header{Kind: wire.Attend, Job: h.opts.Job, Submission: h.opts.Run, Run: h.nonce,
			Incarnation: m.Incarnation, Code: code, Text: text}, nil)
		return
	}
	if s.process.nonce != m.Incarnation {
		h.replaceProcess(s, process{nonce: m.Incarnation, heard: h.now()})
	}
	h.hear(s)
	answer := h.header(s)
	answer.Kind = wire.Attend
	answer.Rank = uint32(s.number) + 1
	answer.Count = uint32(pieces.TotalWindow * pieces.Len / len(h.seats)) // All sites together cannot flood the script.
	if c := s.call; c != nil && c.reply == nil {
		answer.Step = c.number
		answer.At = 1
	}
	if s.absent {
		answer.Text = "its script has this site in absent=; this site continues when the run resumes without that"
	}
	h.send(s.name, answer, nil)
	if m.Run != h.nonce { // The process takes parcels only after that answer.
		return
	}
	s.process.ready = m.Submission == h.opts.Run
	if parcel := h.current(s); parcel != nil && m.Step != parcel.number {
		parcel.offer(h.sender(s), 0, nil)
	}
}

// maxCause limits the characters of a site's cause for ending.
const maxCause = 100

// leave forgets the site's process, which ends for the given cause, if any.
func (h *Hub) leave(s *seat, cause string) {
	h.replaceProcess(s, process{left: true, cause: fmt.Sprintf("%.*s", maxCause, cause)})
	if cause != "" {
		s.event = fmt.Sprintf("site %q has ended with the cause %q: its own log has the details; correct its client, and start it again", s.name, s.process.cause)
	}
}

// refusal returns the reason why the process that has sent m cannot have the seat s, which is nil for an unknown name.
func (h *Hub) refusal(s *seat, m *wire.Message) (wire.Code, string) {
	otherVersion := protocol.CheckProtocol(fmt.Sprintf("site %q", m.Worker), "the script that is the server", int(m.Count))
	switch {
	case m.Submission != 0 && m.Submission != h.opts.Run:
		return wire.ErrUnknownJob, "another run has this name now"
	case otherVersion != nil:
		return wire.ErrForbidden, otherVersion.Error()
	case m.Incarnation == 0:
		return wire.ErrForbidden, "the heartbeat names no process"
	case s == nil:
		return wire.ErrForbidden, fmt.Sprintf("%q is not among the sites of run_server: use a name from its argument sites=, or append this one there and resume the run", m.Worker)
	case m.Rank != 0 && int(m.Rank-1) != s.number:
		return wire.ErrForbidden, fmt.Sprintf("%q has number %d, its position in the sites of run_server, and asks for number %d: pass number=%[2]d, or leave it out", s.name, s.number, m.Rank-1)
	case s.process.nonce != 0 && s.process.nonce != m.Incarnation && m.Replace == 0 && h.now()-s.process.heard < h.opts.Timeout:
		return wire.ErrNameInUse, fmt.Sprintf("another process is connected as %q: end it, or pass replace=True", s.name)
	}
	return wire.OK, ""
}
