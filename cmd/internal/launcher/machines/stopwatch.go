package machines

import "time"

// stopwatch measures for how long a condition has held. Each wait has its own. Times count from the launcher's start.
type stopwatch struct{ since time.Duration }

// held returns for how long the condition has held, and starts again if it does not hold now.
func (w *stopwatch) held(holds bool, now time.Duration) time.Duration {
	if !holds {
		w.restart(now)
	}
	return w.read(now)
}

func (w *stopwatch) restart(now time.Duration) { w.since = now }

func (w *stopwatch) read(now time.Duration) time.Duration { return now - w.since }

// phaseWaits are the waits of an [agreement] that begin again with each phase.
type phaseWaits struct {
	inPhase   stopwatch
	noArrival stopwatch // The number of launchers in the meeting has not changed.
	disagreed stopwatch // The launchers' flags or folders allow no plan.
	unneeded  stopwatch // No other launcher needs this closing one.
}

func newPhaseWaits(now time.Duration) phaseWaits {
	w := stopwatch{now}
	return phaseWaits{w, w, w, w}
}
