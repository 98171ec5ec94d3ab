package coord

import (
	"time"

	"tributary/cluster/roster"
	"tributary/watch"
)

// unfit reports whether a node is alive and reports that its disk or its link hangs.
func (c *Coordinator) unfit(node string, now time.Duration) bool {
	s := c.servers.Get(node)
	return s.Alive(now) && s.Is(roster.Unfit)
}

// forUnfit returns a wait for an unfit server with a replica of the job, if the job should advance and does not.
// Otherwise it returns nil.
func (c *Coordinator) forUnfit(now time.Duration) *watch.Wait {
	ended := c.led.Finished || c.led.Halted || c.state() == watch.Stopped
	if ended || now-c.shards.lastAdvance() <= quietAfter {
		return nil
	}
	for _, o := range c.placed.Servers {
		if !c.unfit(o.Node, now) {
			continue
		}
		w := &watch.Wait{Kind: watch.ForServer, Names: []string{o.Node}, Seconds: c.servers.UnfitFor(o.Node, now).Seconds()}
		w.Text = o.Node + ", which is unfit: " + c.servers.Get(o.Node).Trouble
		w.Hint = "The job continues by itself once that is repaired. If the server is killed, the job returns to its latest checkpoint."
		if c.dispensable(o, now) {
			w.Hint = "The other replicas of its shards take over, and no step is repeated."
		}
		return w
	}
	return nil
}
