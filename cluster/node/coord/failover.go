package coord

import (
	"fmt"
	"time"

	"tributary/ledger"
	"tributary/watch"
)

// emitFailover adds the event for a failover. was is the state before it.
func (c *Coordinator) emitFailover(d *ledger.Decision, was *ledger.State) {
	text := describeFailure(d.Failure)
	order, moved := movesOf(len(d.Owners), func(k int) move { return move{was.Owner(k).Node, d.Owner(k).Node} })
	for _, m := range order {
		text += fmt.Sprintf("; %s took over %s", m.to, describeShards(moved[m]))
	}
	c.emit(watch.FailedOver, d.Step, "%s; no step is repeated; no backup is left for %s", text, describeShards(c.placement.unprotected()))
}

// describeShards formats shards for a message, as in "shard 1" or "shards 1, 2".
func describeShards(shards []int) string {
	if len(shards) == 1 {
		return "shard " + numbers(shards)
	}
	return "shards " + numbers(shards)
}

// describeFailure says which server failed and how that was detected.
func describeFailure(f *ledger.Failure) string {
	lasted := (time.Duration(f.Millis) * time.Millisecond).Round(100 * time.Millisecond)
	switch f.Cause {
	case ledger.Restarted:
		return f.Node + " restarted"
	case ledger.Unfit:
		return f.Node + " reported that its disk or its link hangs"
	case ledger.Stalled:
		return fmt.Sprintf("a backup on %s acknowledged nothing for %v", f.Node, lasted)
	}
	return fmt.Sprintf("%s was silent for %v", f.Node, lasted)
}
