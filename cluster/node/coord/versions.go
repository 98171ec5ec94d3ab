package coord

import (
	"fmt"
	"time"

	"tributary/ledger"
	"tributary/watch"
)

// Mixed notifies the coordinator that a server's version cannot share a timeline with this server's; why says which one
// to upgrade. The condition ends with that server's first heartbeat, or with a timeline that excludes it.
func (c *Coordinator) Mixed(server string, why error, now time.Duration) []Out {
	c.outs = c.outs[:0]
	c.placement.noteMixed(server, why, now)
	return c.outs
}

func (c *Coordinator) forUpgrade(now time.Duration) *watch.Wait {
	return &watch.Wait{Kind: watch.ForServer, Names: []string{c.placement.mixed.server}, Seconds: (now - c.placement.mixed.since).Seconds(),
		Text: "servers of one version", Hint: "Their results would differ: " + c.placement.mixed.why + "."}
}

// numericsNote returns a suffix for an event's text if the new timeline uses another numerics version than the state
// was, and "" otherwise.
func (c *Coordinator) numericsNote(was *ledger.State) string {
	if c.led.Numerics == was.Numerics || c.led.NumericsFrom == 0 {
		return ""
	}
	return fmt.Sprintf("; its steps from here on are computed with numerics version %d, those before with version %d", c.led.Numerics, was.Numerics)
}
