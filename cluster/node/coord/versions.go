package coord

import (
	"fmt"
	"time"

	"tributary/ledger"
	"tributary/watch"
)

// mixture records that no timeline can start because the job's servers run incompatible versions.
type mixture struct {
	server string // a server that is incompatible with this one; empty: none
	why    string
	since  time.Duration
}

// Mixed notifies the coordinator that a server's version cannot share a timeline with this server's; why says which one
// to upgrade. The condition ends with that server's first heartbeat, or with a timeline that excludes it.
func (c *Coordinator) Mixed(server string, why error, now time.Duration) []Out {
	c.outs = c.outs[:0]
	c.noteMixed(server, why, now)
	return c.outs
}

// noteMixed implements [Coordinator.Mixed].
func (c *Coordinator) noteMixed(server string, why error, now time.Duration) {
	if c.mixed.server == "" {
		c.mixed.since = now
		c.note("the job waits for an upgrade: %v", why)
	}
	c.mixed.server = server
	c.mixed.why = why.Error()
}

func (c *Coordinator) forUpgrade(now time.Duration) *watch.Wait {
	return &watch.Wait{Kind: watch.ForServer, Names: []string{c.mixed.server}, Seconds: (now - c.mixed.since).Seconds(),
		Text: "servers of one version", Hint: "Their results would differ: " + c.mixed.why + "."}
}

// withNumerics sets this program's numerics version in the timeline decision d, if the timeline will train, and returns
// d. A timeline that only serves the model may run on servers of any version.
func (c *Coordinator) withNumerics(d *ledger.Decision) *ledger.Decision {
	if d != nil && !d.Paused && !c.led.Finished {
		d.Numerics = c.cfg.Numerics
	}
	return d
}

// numericsNote returns a suffix for an event's text if the new timeline uses another numerics version than the state
// was, and "" otherwise.
func (c *Coordinator) numericsNote(was *ledger.State) string {
	if c.led.Numerics == was.Numerics || c.led.NumericsFrom == 0 {
		return ""
	}
	return fmt.Sprintf("; its steps from here on are computed with numerics version %d, those before with version %d", c.led.Numerics, was.Numerics)
}
