package jobflags

import (
	"fmt"

	"tributary/job"
	"tributary/job/plan"
	"tributary/optim"
)

// DescribeLonger returns a message for a job whose length was changed, with both lengths and both learning rates. The
// arguments are the old specification, the new pipeline, and the number of steps that the job has completed.
func DescribeLonger(was *job.Spec, now *plan.Pipeline, made uint64) string {
	if was.IsDecentralized() || ScriptSetsRates(was) { // Such a job has no schedule that depends on its length.
		return fmt.Sprintf("%d %ss in place of %d", now.Spec.StepCount(), StepUnit(was), was.StepCount())
	}
	before, err := was.NewSchedule()
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%d %ss in place of %d, which stretches the learning rate schedule: after %d the rate is %.3g instead of %.3g",
		now.Spec.StepCount(), StepUnit(now.Spec), was.StepCount(), made, now.LR(made+1), before(max(made, 1)))
}

// ScriptSetsRates reports whether the job's optimizer runs in the workers and ignores the job's rate and schedule. The
// script of such a job names a rate only if it gives the job a schedule.
func ScriptSetsRates(s *job.Spec) bool {
	return s.Optimizer.Rule == optim.External && s.Optimizer.Hyper["lr"] == nil
}

// IntervalWarnings returns a warning for each changed interval of a decentralized job that is no whole number of its
// steps. The rounds of a step are fixed at submission, so such an interval is rounded up.
func IntervalWarnings(was *job.Spec, now *plan.Pipeline) (warnings []string) {
	if !was.IsDecentralized() {
		return nil
	}
	for _, x := range []struct {
		field              string
		was, given, actual uint64
	}{
		{"checkpoint.every", was.Checkpoint.Every, now.Spec.Checkpoint.Every, now.Progress(now.CutEvery)},
		{"eval.every", was.Eval.Every, now.Spec.Eval.Every, now.Progress(now.EvalEvery)},
	} {
		if x.given != x.was && x.given != x.actual {
			warnings = append(warnings, fmt.Sprintf("job %q commits %d rounds at a time, so %s=%d has the effect of %d",
				was.Name, now.Stride, x.field, x.given, x.actual))
		}
	}
	return warnings
}

// MoreTrials is the hint for a user who tries to extend a search, whose number of trials is fixed.
const MoreTrials = "More trials take a new search"

// StepUnit returns the word for one step of the job: "step", "round" or "trial".
func StepUnit(s *job.Spec) string {
	switch {
	case s.IsSearch():
		return "trial"
	case s.StepsField() == "steps":
		return "step"
	}
	return "round"
}
