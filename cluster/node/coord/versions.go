package coord

import (
	"fmt"
	"time"

	"tributary/ledger"
	"tributary/watch"
)

// mixture is why no timeline begins: the job's servers have several versions.
type mixture struct {
	server string // that differs from this one; empty: none does
	why    string
	since  time.Duration
}

// Mixed hears that a server cannot compute one timeline together with this one, and which of
// them to upgrade. Its first heartbeat ends that, or a timeline without it.
func (c *Coordinator) Mixed(server string, why error, now time.Duration) []Out {
	c.outs = c.outs[:0]
	if c.mixed.server == "" {
		c.mixed.since = now
		c.note("the job waits for an upgrade: %v", why)
	}
	c.mixed.server, c.mixed.why = server, why.Error()
	return c.outs
}

func (c *Coordinator) forUpgrade(now time.Duration) *watch.Wait {
	return &watch.Wait{Kind: watch.ForServer, Names: []string{c.mixed.server}, Seconds: (now - c.mixed.since).Seconds(),
		Text: "servers of one version", Hint: "They compute other bits: " + c.mixed.why + "."}
}

// computes names the arithmetic of a timeline that makes steps. One that only hands out a
// model may be held by servers of any version.
func (c *Coordinator) computes(d *ledger.Decision) *ledger.Decision {
	if d != nil && !d.Paused && !c.led.Finished {
		d.Numerics = c.cfg.Numerics
	}
	return d
}

// tellNumerics says, after a timeline began, if its steps are computed in another way than
// those before.
func (c *Coordinator) tellNumerics(was *ledger.State) string {
	if c.led.Numerics == was.Numerics || c.led.NumericsFrom == 0 {
		return ""
	}
	return fmt.Sprintf("; its steps from here on are computed with numerics version %d, those before with version %d", c.led.Numerics, was.Numerics)
}
