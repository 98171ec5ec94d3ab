package coord

import (
	"time"

	"tributary/watch"
)

// forUnfit returns a wait for an unfit server with a replica of the job, if the job should advance and does not.
// Otherwise it returns nil.
func (c *Coordinator) forUnfit(now time.Duration) *watch.Wait {
	ended := c.led.Finished || c.led.Halted || c.stop.jobState() == watch.Stopped
	if ended || now-c.shards.lastAdvance() <= quietAfter {
		return nil
	}
	for _, o := range c.placement.placed.Servers {
		if !c.placement.unfit(o.Node, now) {
			continue
		}
		w := &watch.Wait{Kind: watch.ForServer, Names: []string{o.Node}, Seconds: c.placement.servers.UnfitFor(o.Node, now).Seconds()}
		w.Text = o.Node + ", which is unfit: " + c.placement.servers.Get(o.Node).Trouble
		w.Hint = "The job continues by itself once that is repaired. If the server is killed, the job returns to its latest checkpoint."
		if c.placement.dispensable(o, now) {
			w.Hint = "The other replicas of its shards take over, and no step is repeated."
		}
		return w
	}
	return nil
}
