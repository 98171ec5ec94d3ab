package main

import (
	"fmt"
	"io"

	"tributary/watch"
)

// sayLearners writes the rows of ps status for a job with fragments.
func sayLearners(w io.Writer, learners []watch.Learner, goodput float64) {
	if goodput > 0 {
		fmt.Fprintf(w, "goodput\t%.0f %% of the inner steps that learners had time for have counted\n", 100*goodput)
	}
	for _, l := range learners {
		fmt.Fprintf(w, "learner %s\t%.0f tokens/s, %s up, %s down; %.0f %% of its steps counted; %d rounds missed, %d invalid updates dropped\n",
			l.Name, l.Tokens, watch.ByteRate(l.Up), watch.ByteRate(l.Down), 100*l.Counted, l.Missed, l.Dropped)
		if l.Why != "" {
			fmt.Fprintf(w, "\t%s\n", l.Why)
		}
	}
}
