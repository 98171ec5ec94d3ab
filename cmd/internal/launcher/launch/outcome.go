package launch

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"tributary/cmd/internal/bridge/training"
)

// scriptEnd is how one copy of the script has ended, after its restarts.
type scriptEnd struct {
	err error
	// afterTraining is true if the process first failed after the job had ended, for example while saving the model. No
	// other process takes over such work, so the whole run fails.
	afterTraining bool
	// served has the jobs that the last start has trained, if it failed after their end. That failure counts unless each
	// of them has had another leader with success.
	served []string
	led    []string // the finished jobs that the last start has led; a failure counts as for served
}

// failureOf returns the error of a run whose processes have ended. Processes that failed during training do not count if
// others took over. hasLeader reports whether a process of any launcher has led a finished job.
func failureOf(ends []scriptEnd, hasLeader func(job string) bool) error {
	if !slices.ContainsFunc(ends, func(e scriptEnd) bool { return e.err == nil }) {
		i := max(0, slices.IndexFunc(ends, func(e scriptEnd) bool { return !isHalted(e.err) }))
		return fmt.Errorf("the script failed in every process; process %d: %w", i, ends[i].err)
	}
	lacksResult := func(job string) bool {
		ledHere := false
		for _, e := range ends {
			if slices.Contains(e.led, job) {
				if e.err == nil {
					return false
				}
				ledHere = true
			}
		}
		return ledHere || !hasLeader(job) // Another launcher reports the failure of its own leader.
	}
	for i, e := range ends {
		if e.afterTraining || e.err != nil && slices.ContainsFunc(slices.Concat(e.served, e.led), lacksResult) {
			return fmt.Errorf("process %d failed after the job had ended: %w", i, e.err)
		}
	}
	return nil
}

// hasLeader reports whether the store says that a process has led the finished job with this name.
func (l *launcher) hasLeader(ctx context.Context, name string) bool {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	return l.cluster.auth != nil && training.HasLastLeader(ctx, l.cluster.auth, name)
}

// isHalted reports whether a script has failed only because its job had halted.
func isHalted(err error) bool {
	crash := new(scriptError)
	return errors.As(err, &crash) && crash.is("Halted")
}

// joinCauses joins the error of the scripts and that of their jobs' end. If a halt explains both, it returns only the
// second one, which says how to continue. Either error may be nil.
func joinCauses(ofScripts, ofJobs error) error {
	crash := new(scriptError)
	if ofJobs == nil || !errors.As(ofScripts, &crash) || !strings.HasPrefix(crash.exception, "tributary.errors.") {
		return errors.Join(ofScripts, ofJobs)
	}
	_, message, _ := strings.Cut(crash.exception, ": ")
	cause, _, _ := strings.Cut(strings.TrimPrefix(message, "the job halted: "), ";")
	if cause != "" && strings.Contains(ofJobs.Error(), cause) {
		return ofJobs
	}
	return errors.Join(ofScripts, ofJobs)
}
