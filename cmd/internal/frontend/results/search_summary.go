package results

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"tributary/cmd/internal/local/rundir"
	"tributary/internal/builtin/search"
)

// sayTrials prints how much of the search space the trials cover, and which of them failed and why. reasons has one entry for each row.
func sayTrials(x *search.Config, rows []search.Row, reasons []string, file string, say func(string, ...any)) {
	var distinct []string
	numbers := map[string][]string{}
	failed := 0
	for i, reason := range reasons {
		if rows[i].Fault == search.Fine {
			continue
		}
		if failed++; !slices.Contains(distinct, reason) {
			distinct = append(distinct, reason)
		}
		numbers[reason] = append(numbers[reason], strconv.Itoa(rows[i].Number))
	}
	if size := x.Size(); math.IsInf(size, 1) {
		say("search space   continuous, %d points tried", search.Distinct(rows))
	} else {
		say("search space   %.0f points, %d tried", size, search.Distinct(rows))
	}
	say("trials         %d of %d, %d failed, in %s", len(rows), x.Trials, failed, file)
	const mostReasons, mostNumbers = 3, 8
	for _, reason := range distinct[:min(len(distinct), mostReasons)] {
		which, noun := numbers[reason], "trials"
		if len(which) == 1 {
			noun = "trial"
		} else if len(which) > mostNumbers {
			which = append(which[:mostNumbers], fmt.Sprintf("and %d more", len(which)-mostNumbers))
		}
		say("failed         %s %s: %s", noun, strings.Join(which, ", "), reason)
	}
	if len(distinct) > mostReasons {
		say("failed         more trials, for the reasons in %s", rundir.TrialsFile)
	}
}
