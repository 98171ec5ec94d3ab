package watch

import (
	"cmp"
	"fmt"

	"tributary/internal/base/shell"
)

// A loss has diverged if its moving average stays above a limit: badTimes its best, and also givenBack of its start. The
// second bound is for a converged loss, whose small values swing by large factors in a healthy run.
const (
	lossOver  = 20 // number of losses in the moving average; single batches are too noisy
	badTimes  = 3
	givenBack = 0.25
	recovered = 2.0 / 3 // the fraction of the limit below which the warning ends, so that it does not flicker
)

// Loss detects a training loss that diverges or is not finite. The zero value is ready to use.
type Loss struct {
	// MayRise is true if only a loss that is not finite counts as bad. A policy's loss, for example, grows with its
	// returns.
	MayRise bool
	// Unit is the word for a step in the texts, such as "round". The default is "step".
	Unit string

	recent   [lossOver]float64
	n        int     // number of losses added; may exceed len(recent)
	first    float64 // the highest of the first losses
	best     float64 // the lowest moving average; 0: not known yet
	above    int     // the number of successive averages above the limit
	since    uint64  // first step of the current run of losses above the limit; 0: the last loss was within it
	infinite bool    // the last loss was not finite
	bad      *BadLoss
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
	if l.best == 0 {
		l.first = max(l.first, x)
	}
	if l.n < lossOver {
		return
	}
	mean := 0.0
	for _, y := range l.recent {
		mean += y / lossOver
	}
	l.best = cmp.Or(l.best, mean)
	l.diagnose(step, x, mean)
	l.best = min(l.best, mean)
}

func (l *Loss) diagnose(step uint64, x, mean float64) {
	limit := max(badTimes*l.best, givenBack*l.first)
	if l.MayRise || l.best <= 0 { // multiples are meaningless for such a loss
		l.bad = nil
		return
	}
	if x <= limit {
		l.since = 0
	} else if l.since == 0 {
		l.since = step
	}
	if l.above++; mean <= limit {
		l.above = 0
	}
	switch {
	case mean <= recovered*limit:
		l.bad = nil
	case l.bad == nil && l.above > lossOver: // A single spike raises only lossOver averages.
		from := cmp.Or(l.since, step-min(step, lossOver)+1)
		l.bad = &BadLoss{from, fmt.Sprintf("The loss rose to more than %d times its best at %s %d", badTimes, l.unit(), from)}
	}
}

// Continue makes l judge later losses by those in h, the history of the job under an earlier coordinator.
func (l *Loss) Continue(h *History) {
	c := h.curves["loss"]
	if c == nil || len(c.Stretches) == 0 {
		return
	}
	l.first = c.Stretches[0].Max
	for _, s := range c.Stretches {
		for range min(s.N, lossOver) {
			l.Add(max(1, s.From), s.Mean)
		}
	}
}

func (l *Loss) unit() string { return cmp.Or(l.Unit, "step") }

// Bad returns the current problem with the loss, or nil if there is none.
func (l *Loss) Bad() *BadLoss { return l.bad }

// Back clears the recent losses and any problem after a rollback to a checkpoint. It keeps the best average.
func (l *Loss) Back() { l.n, l.above, l.since, l.infinite, l.bad = 0, 0, 0, false, nil }

// LossVerdict warns if the job's loss has diverged or is not finite, and reports whether it does.
func (s *Status) LossVerdict() (v Verdict, warns bool) {
	if s.BadLoss == nil {
		return Verdict{Level: Fine}, false
	}
	return Verdict{Late, s.BadLoss.Text, "A lower learning rate or clipping may help. To return to an earlier checkpoint, stop the job and run:",
		shell.Named("tributary resume " + shell.Quote(s.Job) + " --from STEP")}, true
}
