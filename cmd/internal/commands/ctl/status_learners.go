package ctl

import (
	"fmt"
	"io"
	"strings"

	"tributary/internal/core/watch"
)

// sayLearners writes the rows of the status that describe the learners of a DiLoCo job.
func sayLearners(w io.Writer, learners []watch.Learner, goodput float64) {
	if goodput > 0 {
		fmt.Fprintf(w, "goodput\t%.0f %% of the learners' possible inner steps contributed to the model\n", 100*goodput)
	}
	for _, l := range learners {
		fmt.Fprintf(w, "learner %s\t%.0f tokens/s, %s up, %s down; %.0f %% of its steps counted; %d rounds missed, %d invalid updates dropped\n",
			l.Name, l.Tokens, watch.ByteRate(l.Up), watch.ByteRate(l.Down), 100*l.Counted, l.Missed, l.Dropped)
		if l.Why != "" {
			fmt.Fprintf(w, "\t%s\n", l.Why)
		}
	}
}

// rankRuns formats a list of ranks, which may be long. It writes five or more consecutive ranks as a range: "0-7 9".
func rankRuns(ranks []int) string {
	var words []string
	for len(ranks) > 0 {
		n := 1
		for n < len(ranks) && ranks[n] == ranks[0]+n {
			n++
		}
		if n > 4 {
			words = append(words, fmt.Sprintf("%d-%d", ranks[0], ranks[n-1]))
		} else {
			words = append(words, strings.Trim(fmt.Sprint(ranks[:n]), "[]"))
		}
		ranks = ranks[n:]
	}
	return strings.Join(words, " ")
}
