package coord

import (
	"cmp"
	"fmt"
	"slices"

	"tributary/ledger"
	"tributary/watch"
)

// emitEvents adds the events for decision d to the job's history. was is the state before d, and reached is the highest
// step that any shard had reached.
func (c *Coordinator) emitEvents(d *ledger.Decision, was *ledger.State, reached uint64) {
	switch step := c.slowestAt(d); d.Kind {
	case ledger.Begin:
		c.emitBegin(d, was, reached)
		c.emitShardMoves(d, was)
	case ledger.Failover:
		c.emitFailover(d, was)
	case ledger.Lead:
		c.emit(watch.Moved, max(reached, c.shards.before, c.led.Newest().Step), "the coordinator moved from %s to %s", cmp.Or(was.Leader, c.cfg.Leader), d.Leader)
	case ledger.View:
		c.emitRankMoves(was, reached)
	case ledger.Register:
		c.emit(watch.Registered, reached, "%s", describeRegisters(d))
	case ledger.Checkpoint:
		c.emit(watch.Checkpoint, step, "checkpoint at step %d", c.cfg.Progress(step))
	case ledger.Stop:
		c.emit(watch.Stop, step, "stops at step %d: %s", c.cfg.Progress(step), d.Reason)
	case ledger.Finish:
		c.emit(watch.End, d.Step, "finished after %d steps", c.cfg.Progress(d.Step))
	case ledger.Halt:
		c.emit(watch.Halt, reached, "halted: %s", d.Reason)
	}
}

// slowestAt returns the step that messages give for decision d, which has just been applied. If ranks are at different
// steps, it is that of the slowest.
func (c *Coordinator) slowestAt(d *ledger.Decision) uint64 {
	switch {
	case d.Kind == ledger.Begin:
		return c.led.Slowest(c.led.Base)
	case d.Kind == ledger.Checkpoint:
		return c.led.SavedSteps()
	case d.InPlace:
		return min(d.Step, c.shards.lowest())
	}
	return d.Step
}

func (c *Coordinator) emitBegin(d *ledger.Decision, was *ledger.State, reached uint64) {
	from := fmt.Sprintf("the checkpoint at step %d", c.userStep(c.led.Base))
	if d.CutTimeline == 0 {
		from = "the start"
	}
	if was.Timeline == 0 && c.clients != nil {
		c.emit(watch.Start, 0, "%d clients are connected", c.clients.available())
		return
	}
	if was.Timeline == 0 {
		c.emit(watch.Start, 0, "%d workers serve %d ranks", len(c.serving()), len(c.led.Ranks))
		return
	}
	rests := d.Paused && was.AtStop() || c.led.Finished
	if rests && d.Step == was.Newest().Step && c.led.ShardMoves > was.ShardMoves {
		return // the job only moves, which is no rollback
	}
	if !d.Paused && was.Rests() {
		c.emit(watch.Start, c.slowestAt(d), "resumes from %s%s", from, c.numericsNote(was))
		return
	}
	why := "back to " + from
	var restarted []int
	var lost []string
	for i, node := range was.Or(c.cfg.Owners).Nodes() {
		if !d.Has(node) && !slices.Contains(lost, node) {
			lost = append(lost, node)
		} else if d.Owner(i).Node == node && d.Owner(i) != was.Owner(i) {
			restarted = append(restarted, i)
		}
	}
	if !was.AtStop() && lostBothReplicas(d, was) {
		why = "a shard lost its primary and its backup: " + why
	}
	if len(lost) > 0 {
		why = fmt.Sprintf("%s replaced: %s", areNamed(lost), why)
	}
	if len(restarted) > 0 {
		names := watch.List(c.placement.owners(restarted))
		why = fmt.Sprintf("%s restarted: %s", cmp.Or(names, "shard "+numbers(restarted)), why)
	}
	reached = max(reached, c.shards.before)
	c.shards.forgetInherited()
	if reached > d.Step {
		why += fmt.Sprintf("; %d steps are repeated", c.cfg.Progress(reached-d.Step))
	}
	c.emit(watch.Rollback, c.slowestAt(d), "%s%s", why, c.numericsNote(was))
}

// lostBothReplicas reports whether timeline d starts without both servers of a shard that had a backup in the state
// was.
func lostBothReplicas(d *ledger.Decision, was *ledger.State) bool {
	for k := range was.Owners {
		b, has := was.Backup(k)
		if has && !slices.Contains(d.Servers, was.Owner(k)) && !slices.Contains(d.Servers, b) {
			return true
		}
	}
	return false
}

// emitShardMoves adds events that say which shards d moved between which servers, or that their number changed.
func (c *Coordinator) emitShardMoves(d *ledger.Decision, was *ledger.State) {
	before := was.Or(c.cfg.Owners).Nodes()
	if len(before) != len(d.Owners) {
		c.emit(watch.Moved, c.slowestAt(d), "the number of shards changed from %d to %d", len(before), len(d.Owners))
		return
	}
	order, moved := movesOf(len(before), func(k int) move { return move{before[k], c.placement.owner(k)} })
	for _, m := range order {
		for _, k := range moved[m] {
			c.shards.forgetSilence(k)
		}
		c.emit(watch.Moved, c.slowestAt(d), "shard %s moved from %s to %s", numbers(moved[m]), m.from, m.to)
	}
}

type move struct{ from, to string }

// movesOf groups the ranks or shards 0 to n-1 that moved by their source and destination, which way returns. order
// lists the groups in order of first appearance.
func movesOf(n int, way func(int) move) (order []move, moved map[move][]int) {
	moved = map[move][]int{}
	for i := range n {
		m := way(i)
		if m.from == m.to {
			continue
		}
		if moved[m] == nil {
			order = append(order, m)
		}
		moved[m] = append(moved[m], i)
	}
	return order, moved
}

// emitRankMoves adds events that say which ranks moved between which workers since the state was. It adds none when
// workers leave a job that has ended.
func (c *Coordinator) emitRankMoves(was *ledger.State, reached uint64) {
	order, moved := movesOf(min(len(was.Ranks), len(c.led.Ranks)), func(r int) move { return move{was.Ranks[r].Worker, c.led.Ranks[r].Worker} })
	if was.View == 0 || reached >= c.cfg.Steps || c.led.Finished || c.led.Stopped || c.led.Halted {
		return
	}
	for _, m := range order {
		switch ranks := c.describeRanks(moved[m]); {
		case m.from == "":
			c.emit(watch.Moved, reached, "%s took %s", m.to, ranks)
		case m.to == "":
			c.emit(watch.Moved, reached, "%s is gone: no worker serves %s", m.from, ranks)
		default:
			c.emit(watch.Moved, reached, "%s moved from %s to %s", ranks, m.from, m.to)
		}
	}
}

// serving returns the names of the workers that have ranks.
func (c *Coordinator) serving() []string {
	var names []string
	for _, m := range c.led.Ranks {
		if m.Worker != "" && !slices.Contains(names, m.Worker) {
			names = append(names, m.Worker)
		}
	}
	return names
}

// emitServerChanges adds events for the servers of the shards that have stopped responding, or respond again.
func (c *Coordinator) emitServerChanges(silent, back []int) {
	if len(silent) > 0 {
		c.emit(watch.Silent, c.shards.reached(), "%s not responding (shard %s)", c.are(silent), numbers(silent))
	}
	if len(back) > 0 {
		c.emit(watch.Back, c.shards.reached(), "%s responding again (shard %s)", c.are(back), numbers(back))
	}
}

// are returns the start of a sentence about the servers that own shards, such as "ps-1 is" or "ps-1 and ps-2 are".
func (c *Coordinator) are(shards []int) string { return areNamed(c.placement.owners(shards)) }

func areNamed(names []string) string {
	if len(names) > 1 {
		return watch.List(names) + " are"
	}
	return cmp.Or(watch.List(names), "a server") + " is"
}
