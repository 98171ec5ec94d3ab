package coord

import (
	"fmt"

	"tributary/ledger"
)

// learn applies, broadcasts and logs a committed decision. It returns false, and does nothing, if d is not the next
// decision.
func (c *Coordinator) learn(d *ledger.Decision) bool {
	lost := ""
	reached := max(c.shards.unsavedTo(), c.shards.before, c.led.Newest().Step)
	if d.Kind == ledger.Begin && c.led.Timeline > 0 && reached > d.Step {
		lost = fmt.Sprintf("; the steps up to %d are rolled back", c.cfg.Progress(reached))
	}
	if !c.apply(d) {
		return false
	}
	c.stop.noteAuthor(d)
	c.output(c.announcement(d))
	routine := d.Kind == ledger.Open || d.Kind == ledger.Count || d.Kind == ledger.Close ||
		d.Kind == ledger.Steer && !d.Ends
	if !routine { // Those occur in every step, and the journal has them.
		c.note("decision %d: %s%s", d.N, describe(d, c.cfg.Progress(c.slowestAt(d))), lost)
	}
	return true
}
