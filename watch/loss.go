package watch

import (
	"cmp"
	"fmt"
)

const (
	lossOver  = 20   // number of losses in the moving average; single batches are too noisy
	badTimes  = 3    // a loss above this multiple of the best average is bad
	converged = 0.01 // a loss below this fraction of the first average is never bad
)

// Loss detects a training loss that diverges or is not finite. The zero value is ready to use.
type Loss struct {
	// MayRise is true if only a loss that is not finite counts as bad. A policy's loss, for example, grows with its
	// returns.
	MayRise bool
	// Unit is the word for a step in the texts, such as "round". The default is "step".
	Unit string

	recent      [lossOver]float64
	n           int     // number of losses added; may exceed len(recent)
	first, best float64 // the first and the lowest moving average; 0: not known yet
	since       uint64  // first step of the current run of losses above the limit; 0: the last loss was within it
	infinite    bool    // the last loss was not finite
	bad         *BadLoss
}

// Add records the loss x of a step. Steps count from 1.
func (l *Loss) Add(step uint64, x float64) {
	if !finite(x) {
		if !l.infinite {
			l.infinite, l.bad = true, &BadLoss{step, fmt.Sprintf("The loss is not finite since %s %d", l.unit(), step)}
		}
		return
	}
	if l.infinite {
		l.infinite, l.bad = false, nil
	}
	l.recent[l.n%lossOver] = x
	l.n++
	if l.n < lossOver {
		return
	}
	mean := 0.0
	for _, y := range l.recent {
		mean += y / lossOver
	}
	if l.first == 0 {
		l.first, l.best = mean, mean
	}
	l.diagnose(step, x, mean)
	l.best = min(l.best, mean)
}

func (l *Loss) diagnose(step uint64, x, mean float64) {
	limit := max(badTimes*l.best, converged*l.first)
	if l.MayRise || l.best <= 0 { // multiples are meaningless for such a loss
		l.bad = nil
		return
	}
	if x <= limit {
		l.since = 0
	} else if l.since == 0 {
		l.since = step
	}
	switch {
	case mean <= limit:
		l.bad = nil
	case l.bad == nil:
		from := l.since
		if from == 0 {
			from = step - min(step, lossOver) + 1
		}
		l.bad = &BadLoss{from, fmt.Sprintf("The loss is more than %d times its best since %s %d", badTimes, l.unit(), from)}
	}
}

func (l *Loss) unit() string { return cmp.Or(l.Unit, "step") }

// Bad returns the current problem with the loss, or nil if there is none.
func (l *Loss) Bad() *BadLoss { return l.bad }

// Back clears the recent losses and any problem after a rollback to a checkpoint. It keeps the best average.
func (l *Loss) Back() { l.n, l.since, l.infinite, l.bad = 0, 0, false, nil }
