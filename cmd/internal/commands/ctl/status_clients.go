package ctl

import (
	"fmt"
	"io"
	"strings"

	"tributary/internal/core/watch"
	"tributary/measure"
)

// shownClients is the number of registered clients that the status lists without --verbose.
const shownClients = 50

// printClients writes the status rows about federated clients: their metrics, a count for each state, and a row for
// each client. Above shownClients clients, it lists only training and lost clients, unless --verbose is given.
func (c *StatusCmd) printClients(w io.Writer, s *watch.Status, limit int) {
	if len(s.Measures) > 1 {
		fmt.Fprintf(w, "metrics\t%s\n", measure.List(s.Measures))
	}
	count := map[watch.ClientState]int{}
	for _, x := range s.Clients {
		count[x.State]++
	}
	parts := []string{fmt.Sprintf("%d of %d registered", len(s.Clients), limit)}
	for _, state := range watch.ClientStates {
		if count[state] > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", count[state], state))
		}
	}
	fmt.Fprintf(w, "clients\t%s\n", strings.Join(parts, ", "))
	shown := 0
	for _, x := range s.Clients {
		notable := x.State == watch.ClientTraining || x.State == watch.ClientLost
		if !c.Verbose && len(s.Clients) > shownClients && (!notable || shown == shownClients) {
			continue
		}
		shown++
		fmt.Fprintf(w, "client %d\t%s: %s", x.Number, x.Name, x.State)
		if x.Silent >= noticeableSilence && !s.Ended() {
			fmt.Fprintf(w, ", silent for %s", watch.Span(x.Silent))
		}
		fmt.Fprintln(w)
	}
	if n := len(s.Clients) - shown; n > 0 {
		fmt.Fprintf(w, "\t%d more; --verbose lists all\n", n)
	}
}

// noticeableSilence is how many seconds a client must go without a heartbeat before the status calls it silent.
const noticeableSilence = 5
