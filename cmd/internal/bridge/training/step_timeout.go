package training

import (
	"fmt"
	"slices"
	"time"

	"tributary/job"
)

// The launcher's --step-timeout or TRIBUTARY_STEP_TIMEOUT sets the job's timeouts.step, also when it resumes, and a
// difference from the stored value is no error. If the job has other live workers, or the script has only a worker's
// credentials, the value applies to that process alone, with a warning.

const stepTimeoutField = "timeouts.step"

// stepTimeoutOfMachines is timeouts.step of a new job of --machines. It is the default timeout of gloo.
const stepTimeoutOfMachines = 30 * time.Minute

func isStepTimeout(c job.Change) bool { return c.Path() == stepTimeoutField }

// withStepTimeout returns a copy of spec that has the launcher's timeouts.step, if the launcher has set one.
func (o *Options) withStepTimeout(spec *job.Spec) *job.Spec {
	with := *spec
	if o.StepTimeout != nil {
		with.Timeouts.Step = job.Duration(*o.StepTimeout)
	}
	return &with
}

// StepLimit returns the value of timeouts.step that applies to the parent in a job.
func (o *Options) StepLimit(spec *job.Spec) time.Duration {
	return time.Duration(o.withStepTimeout(spec).Timeouts.Step)
}

// addStepTimeout returns the edit of rec with the launcher's timeouts.step, which overrides the script's and the job's.
func (o *Options) addStepTimeout(e edit, rec *job.Record) edit {
	if o.StepTimeout != nil {
		e.changes = slices.DeleteFunc(e.changes, isStepTimeout)
		e.changes = append(e.changes, rec.Spec.Changes(o.withStepTimeout(rec.Spec))...)
	}
	return e
}

// keepOwnStepTimeout applies the edit's timeouts.step to this process alone, because the job cannot be changed now.
func (s *submitter) keepOwnStepTimeout(e edit, rec *job.Record) {
	if slices.ContainsFunc(e.changes, isStepTimeout) {
		s.StepTimeout = new(time.Duration(rec.Spec.With(e.changes).Timeouts.Step))
		s.Conn.Warn(fmt.Sprintf("job %q keeps its timeouts.step of %v for its other workers, and this process has %v",
			rec.Name, time.Duration(rec.Spec.Timeouts.Step), *s.StepTimeout))
	}
}
