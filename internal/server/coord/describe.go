package coord

import (
	"fmt"

	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
)

// Describe returns a one-line description of a decision for logs. phases is the number of internal steps per model
// update; the description counts updates.
func Describe(d *ledger.Decision, phases uint64) string { return describe(d, d.Step/phases) }

// describe is like [Describe]. made is the decision's step as users count it.
func describe(d *ledger.Decision, made uint64) string {
	switch d.Kind {
	case ledger.Begin:
		if d.CutTimeline == 0 {
			return fmt.Sprintf("recovery generation %d starts from the initial parameters", d.Timeline)
		}
		return fmt.Sprintf("recovery generation %d starts from the checkpoint at step %d", d.Timeline, made)
	case ledger.Failover:
		if d.IsHandover() {
			return fmt.Sprintf("shards are handed over before step %d", made)
		}
		return "failover: " + describeFailure(d.Failure)
	case ledger.Lead:
		return d.Leader + " is now the coordinator"
	case ledger.View:
		load := map[string]int{}
		var names []string
		for _, m := range d.Ranks {
			if m.Worker != "" && load[m.Worker] == 0 {
				names = append(names, m.Worker)
			}
			load[m.Worker]++
		}
		s := fmt.Sprintf("rank assignment %d:", d.View)
		for _, n := range names {
			s += fmt.Sprintf(" %s serves %d of %d ranks;", n, load[n], len(d.Ranks))
		}
		return s[:len(s)-1]
	case ledger.Open:
		s := fmt.Sprintf("round %d opens with %d clients", made+1, len(d.Round.Clients))
		if n := d.Round.Late(); n > 0 {
			s += fmt.Sprintf(", %d of them late from earlier rounds", n)
		}
		if d.Round.Try > 0 {
			s += fmt.Sprintf(", attempt %d", d.Round.Try+1)
		}
		return s
	case ledger.Register:
		return describeRegisters(d)
	case ledger.Charge:
		return fmt.Sprintf("a user has stated that %d further rounds are spent", d.Charged.Rounds)
	case ledger.Steer:
		if d.Ends {
			return fmt.Sprintf("the steering process ends the job after round %d", made)
		}
		return fmt.Sprintf("the steering process has answered about round %d", made)
	case ledger.Count:
		n := 0
		for _, m := range d.Ranks {
			if m.Worker != "" {
				n++
			}
		}
		return fmt.Sprintf("round %d counts %d clients", made+1, n)
	case ledger.Abort:
		return fmt.Sprintf("round %d is aborted: too few clients", made+1)
	case ledger.Close:
		return fmt.Sprintf("step %d closes", made)
	case ledger.Checkpoint:
		if d.Extra {
			return fmt.Sprintf("the extra checkpoint at step %d is saved", made)
		}
		if d.Single {
			return fmt.Sprintf("the checkpoint at step %d is saved, without a second copy", made)
		}
		return fmt.Sprintf("the checkpoint at step %d is saved", made)
	case ledger.Stop:
		return fmt.Sprintf("stop at step %d: %s", made, d.Reason)
	case ledger.Finish:
		return fmt.Sprintf("finished after %d steps", made)
	default:
		return fmt.Sprintf("%s: %s", d.Kind, d.Reason)
	}
}

// describeRegisters names the clients that d registers, with their numbers.
func describeRegisters(d *ledger.Decision) string {
	if r := d.Removal; r != nil {
		return fmt.Sprintf("removed %s, which frees the number %d", r.Name, r.Number)
	}
	var clients []string
	for _, r := range d.Registers {
		clients = append(clients, fmt.Sprintf("%s as client %d", r.Name, r.Number))
	}
	return "registered " + watch.List(clients)
}
