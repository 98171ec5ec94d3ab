package federation

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"tributary/cmd/internal/local/rundir"
	"tributary/job"
)

// study is the locked folder of a run of simulate or run_server.
type study struct {
	dir        string
	spec       *job.Spec // the job as the script describes it now
	resumes    bool      // The folder had a run before.
	experiment experiment
	warn       func(string)
	best       *bestKeeper
}

func (s *study) path(name string) string { return filepath.Join(s.dir, name) }

// hasBegun reports whether the run has a state or a result.
func (s *study) hasBegun() bool {
	return s.resumes && (rundir.Exists(s.path(rundir.StateFile)) || hasFinished(s.dir))
}

// isComplete reports whether the run has finished, and the script asks for no further rounds.
func (s *study) isComplete() bool {
	return s.resumes && hasFinished(s.dir) && s.spec.StepCount() <= rundir.ReadSummary(s.dir).Steps
}

// open records the rules, the job and the experiment if the run has not begun, and otherwise compares the experiment.
func (s *study) open() error {
	if !s.hasBegun() {
		return cmp.Or(rundir.SaveJob(s.dir, s.spec), s.record(), rundir.SaveStudyRules(s.dir, 0))
	}
	return s.compare()
}

// migrate records and says it if the run continues after the given round with other rules than it began with.
func (s *study) migrate(round uint64) error {
	if rules, err := rundir.ReadStudyRules(s.dir); err != nil || rules.Format > 0 {
		return err
	}
	if round > 0 {
		s.warn(fmt.Sprintf("the run in %s began under release 0.7.0 or earlier, and has today's rules from round %d on: "+
			"clients' seeds do not disturb the hooks, and FedAvg's model is exactly what aggregate returns", s.dir, round+1))
	}
	return rundir.SaveStudyRules(s.dir, round)
}

// amend implements [federated.Options.Amended].
func (s *study) amend(round uint64, changes []string) error {
	s.warn(fmt.Sprintf("the run in %s changes from round %d on: %s", s.dir, round, strings.Join(changes, ", ")))
	if hasFinished(s.dir) {
		if err := cmp.Or(os.Remove(s.path(rundir.SummaryFile)), syncPaths(s.dir)); err != nil {
			return err
		}
	}
	return cmp.Or(rundir.SaveJob(s.dir, s.spec), s.record())
}

// warnOfIdleChanges warns if the script's job differs from that of the complete run.
func (s *study) warnOfIdleChanges() {
	stored, err := rundir.ReadJob(s.dir)
	if err != nil {
		return
	}
	stored.Timeouts = s.spec.Timeouts // They still apply to the offer of the final model.
	if differences, _ := differingFields(job.NewRecord(stored, nil), s.spec); differences != "" {
		s.warn(fmt.Sprintf("the run in %s has finished, and its result lacks these changes: %s; give it more rounds, or choose another dir=", s.dir, differences))
	}
}
