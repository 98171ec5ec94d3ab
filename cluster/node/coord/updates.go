package coord

import (
	"tributary/watch"
)

// participation returns the counts for the status, or nil if the job's rounds invite no clients.
func (c *Coordinator) participation() *watch.Participation {
	study := &c.led.Study
	uncounted := c.led.Finished && study.TookPart == 0 && study.Failed+study.Rejected == 0 // by an earlier release
	if !c.rounds.members.Draws() || uncounted {
		return nil
	}
	p := &watch.Participation{TookPart: study.TookPart, Failed: study.Failed, Rejected: study.Rejected}
	if c.clients != nil {
		p.Sites = c.cfg.Clients
	}
	return p
}
