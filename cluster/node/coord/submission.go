package coord

import (
	"fmt"

	"tributary/comm/wire"
	"tributary/protocol"
)

// refuseOtherSubmission rejects a worker that belongs to another submission of a job with this name. The worker gets no
// ranks, and its reports are ignored.
func (c *Coordinator) refuseOtherSubmission(m *wire.Message) {
	if c.Leads() && m.Worker != "" && (m.Kind == wire.Join || m.Kind == wire.Beat || m.Kind == wire.AskNews) {
		c.refuse(m, wire.ErrUnknownJob, 0, fmt.Sprintf("worker %s belongs to submission %v of job %q, and the servers run submission %v",
			m.Worker, protocol.SubmissionID(m.Submission), m.Job, protocol.SubmissionID(c.cfg.Submission)))
	}
}
