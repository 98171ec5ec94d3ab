package client

import (
	"context"
	"fmt"
	"time"
)

// quietStart is how long an existing job may take to start, on a busy machine, before the worker reports the wait.
const quietStart = 5 * time.Second

// waitToReport is like [Worker.Waiting], and applies [Options.JobExists]. quiet is true if the wait is not worth a
// message yet.
func (w *Worker) waitToReport() (text string, quiet bool) {
	text = w.Waiting()
	if !w.opts.JobExists {
		return text, false
	}
	_ = w.call(context.Background(), func() { // If the worker has ended, the text says so.
		s := w.ses
		unanswered := s.inc == 0 && s.joining.waitText == ""
		if unanswered {
			text = fmt.Sprintf("waiting for the coordinator of job %q", s.cfg.Job)
		}
		quiet = w.now() < quietStart && (unanswered || s.inc != 0 && s.led.Timeline == 0 && !s.plan.HasRegisteredClients())
	})
	return text, quiet
}
