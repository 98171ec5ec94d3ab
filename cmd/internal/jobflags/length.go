package jobflags

import (
	"fmt"

	"tributary/job"
	"tributary/job/plan"
)

// DescribeLonger says that a job has another number of steps, and compares the rates of the next
// update before and after that.
func DescribeLonger(was *job.Spec, now *plan.Pipeline, made uint64) string {
	before, err := was.NewSchedule()
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%d %ss in place of %d, which stretches the learning rate schedule: after %d the rate is %.3g instead of %.3g",
		now.Spec.StepCount(), StepUnit(now.Spec), was.StepCount(), made, now.LR(made+1), before(max(made, 1)))
}

// MoreTrials is said where other jobs can be made longer: the size of a table is fixed.
const MoreTrials = "More trials take a new search"

// StepUnit is what a job counts.
func StepUnit(s *job.Spec) string {
	switch {
	case s.IsSearch():
		return "trial"
	case s.StepsField() == "steps":
		return "step"
	}
	return "round"
}
