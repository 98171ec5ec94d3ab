package plan

import (
	"fmt"
	"math"
	"strings"
	"time"

	"tributary/internal/core/privacy"
)

// explainPrivacy returns the rows that describe a private job's budget and mechanism, and its warnings. It returns ""
// for other jobs.
func (p *Pipeline) explainPrivacy() string {
	x := p.Privacy
	if x == nil {
		return ""
	}
	var b strings.Builder
	row := func(name, format string, args ...any) {
		fmt.Fprintf(&b, "%-14s %s\n", name, fmt.Sprintf(format, args...))
	}
	row("privacy", "epsilon %v at delta %v for each client; with a noise multiplier of %v the budget pays for %d rounds", x.Epsilon, x.Delta, x.Noise, x.MaxRounds)
	planned, early := x.Report(&privacy.Spent{Rounds: x.Rounds}), ""
	if x.Rounds > x.MaxRounds {
		early = ", so the job ends earlier"
	}
	row("", "the %d planned rounds need epsilon %v%s", x.Rounds, math.Ceil(planned.Epsilon*1e3)/1e3, early)
	row("", "a round samples each of %d clients with probability %.4g, and divides the noisy sum by %d; clip: %v",
		x.Clients, x.Rate(), x.Expected, p.Spec.Privacy.Clip)
	for _, text := range p.Spec.PrivacyWarnings() {
		row("warning", "%s", text)
	}
	return b.String()
}

// privatePatience describes how long a round of a private job waits.
func (p *Pipeline) privatePatience() string {
	text := "it waits for all invited clients that are not lost"
	if d := p.Spec.Closing.Deadline; d > 0 {
		text += fmt.Sprintf(", at most %v", time.Duration(d))
	}
	return text + "; a missing update counts as zero"
}
