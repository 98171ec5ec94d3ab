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
	if err := w.call(context.Background(), func() { text, quiet = w.ses.waitToReport(w.now(), w.opts.JobExists) }); err != nil {
		return "", true // The wait itself reports that the worker has ended.
	}
	return text, quiet
}

func (s *Session) waitToReport(now time.Duration, jobExists bool) (text string, quiet bool) {
	text = s.Waiting(now)
	switch unanswered := s.inc == 0 && s.joining.waitText == ""; {
	case s.inc != 0 && text == s.joining.waitText: // The step waits for other ranks.
		return text, s.pulls.isUsualStep(now)
	case !jobExists:
		return text, false
	case unanswered:
		return fmt.Sprintf("waiting for the coordinator of job %q", s.cfg.Job), now < quietStart
	}
	return text, now < quietStart && s.inc != 0 && s.led.Timeline == 0 && !s.plan.HasRegisteredClients()
}
