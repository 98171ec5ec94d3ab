package watch

import "fmt"

const (
	lossOver  = 20   // losses that a mean is taken over: single batches say little
	badTimes  = 3    // the best mean, and the loss is bad
	converged = 0.01 // of the first mean: below it, multiples of next to nothing mean nothing
)

// Loss watches a job's training loss. The zero value is ready.
type Loss struct {
	// MayRise says that only a loss that is not finite is bad: that of a policy grows with its returns.
	MayRise bool

	recent      [lossOver]float64
	n           int     // of recent that are filled, or more
	first, best float64 // mean; 0: not known yet
	since       uint64  // first of the steps that were above the limit without a break; 0: the last was not
	infinite    bool    // the last one was not finite
	bad         *BadLoss
}

// Add takes the loss of a step. Steps count from 1.
func (l *Loss) Add(step uint64, x float64) {
	if !finite(x) {
		if !l.infinite {
			l.infinite, l.bad = true, &BadLoss{step, fmt.Sprintf("The loss is not finite since step %d", step)}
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
	if l.MayRise || l.best <= 0 { // such a loss has no multiples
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
		l.bad = &BadLoss{from, fmt.Sprintf("The loss is more than %d times its best since step %d", badTimes, from)}
	}
}

// Bad says what is wrong with the loss now; nil: nothing.
func (l *Loss) Bad() *BadLoss { return l.bad }

// Back forgets what was wrong, for the job went back to a checkpoint. What its best was
// stays.
func (l *Loss) Back() { l.n, l.since, l.infinite, l.bad = 0, 0, false, nil }
