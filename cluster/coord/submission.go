package coord

import (
	"fmt"

	"tributary/comm/wire"
	"tributary/job"
)

// refuseOtherSubmission answers a worker that belongs to another submission of the job's name. It gets no ranks, and
// nothing that it reports is believed.
func (c *Coordinator) refuseOtherSubmission(m *wire.Message) {
	if c.Leads() && m.Worker != "" && (m.Kind == wire.Join || m.Kind == wire.Beat || m.Kind == wire.AskNews) {
		c.refuse(m, wire.ErrUnknownJob, 0, fmt.Sprintf("worker %s belongs to submission %v of job %q, and the servers run submission %v",
			m.Worker, job.SubmissionID(m.Submission), m.Job, job.SubmissionID(c.cfg.Submission)))
	}
}
