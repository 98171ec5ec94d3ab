package coord

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"tributary/watch"
)

// RequestRebalance starts spreading a running job's shards evenly over the current servers. done is true if they are
// already balanced; otherwise the caller should repeat the request until it is.
func (c *Coordinator) RequestRebalance(now time.Duration) (outs []Out, done bool, err error) {
	c.outs = c.outs[:0]
	if state := c.stop.jobState(); state != watch.Running {
		return nil, false, fmt.Errorf("the job is %s: its shards are rebalanced whenever it starts or resumes", state)
	}
	if c.stop.underway() || !c.placement.servers.Gathered(now) || len(c.placement.unheard(now)) > 0 {
		return nil, false, nil
	}
	nodes, err := c.placement.fitShards(len(c.shards.all), c.led.Newest(), now)
	if err != nil || slices.Equal(nodes, c.placement.placed.Nodes()) {
		return nil, err == nil, err
	}
	c.stop.requestSoon(stopToMove, "asked to rebalance", now)
	return c.outs, false, nil
}

// RequestShards is like [Coordinator.RequestResume], but also changes the number of shards, which the driver has
// validated. A running job stops at a checkpoint and resumes with the new number.
func (c *Coordinator) RequestShards(shards int, from string, now time.Duration) ([]Out, error) {
	c.outs = c.outs[:0]
	_, err := c.placement.fitShards(shards, c.led.Newest(), now)
	if err != nil && !errors.Is(err, errNoServer) && c.placement.servers.Gathered(now) {
		return nil, err
	}
	if err := c.recovery.checkSplit(shards, from); err != nil {
		return nil, err
	}
	was := c.placement.reshard
	c.placement.requestShards(shards)
	if from != "" || c.stop.jobState() != watch.Running {
		outs, err := c.RequestResume(from, now)
		if err != nil {
			c.placement.requestShards(was)
		}
		return outs, err
	}
	if shards != len(c.shards.all) && !c.stop.underway() {
		c.stop.requestSoon(stopToMove, fmt.Sprintf("asked for %d shards", shards), now)
	}
	return c.outs, nil
}

// forRoom returns a wait for another server if the job's shards must be placed but do not fit on the available servers.
// Otherwise it returns nil.
func (c *Coordinator) forRoom(now time.Duration) *watch.Wait {
	gone := slices.DeleteFunc(c.placement.unheard(now), func(node string) bool { return !c.placement.lost(node, now) })
	if len(gone) == 0 && !(c.led.Moving && c.led.AtStop()) && !c.placement.overfull() {
		return nil
	}
	_, err := c.placement.fitShards(len(c.shards.all), c.led.Newest(), now)
	if err == nil {
		return nil
	}
	w := &watch.Wait{Kind: watch.ForServer, Names: gone, Text: "another server: " + err.Error(), Hint: "The job continues by itself when there is one:", Command: "tributary serve"}
	for _, node := range gone {
		w.Seconds = max(w.Seconds, c.placement.servers.Silence(node, now).Seconds())
	}
	return w
}
