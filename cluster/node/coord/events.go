package coord

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"tributary/ledger"
	"tributary/watch"
)

func (c *Coordinator) happened(kind watch.EventKind, step uint64, format string, args ...any) {
	c.outs = append(c.outs, Out{Kind: NoteEvent, Event: watch.Event{Step: step / c.cfg.Phases, Kind: kind, Text: fmt.Sprintf(format, args...)}})
}

// tell puts a decision into words. was is what stood before it, and reached the highest
// step of some shard.
func (c *Coordinator) tell(d *ledger.Decision, was *ledger.State, reached uint64) {
	switch d.Kind {
	case ledger.Begin:
		c.tellBegin(d, was, reached)
		c.tellOwners(d, was)
	case ledger.Lead:
		c.happened(watch.Moved, max(reached, c.before, c.led.Newest().Step), "the coordinator moved from %s to %s", cmp.Or(was.Leader, c.cfg.Leader), d.Leader)
	case ledger.View:
		c.tellView(was, reached)
	case ledger.Cut:
		c.happened(watch.Checkpoint, d.Step, "checkpoint at step %d", d.Step/c.cfg.Phases)
	case ledger.Stop:
		c.happened(watch.Stop, d.Step, "stops at step %d: %s", d.Step/c.cfg.Phases, d.Reason)
	case ledger.Finish:
		c.happened(watch.End, d.Step, "finished after %d steps", d.Step/c.cfg.Phases)
	case ledger.Halt:
		c.happened(watch.Halt, reached, "halted: %s", d.Reason)
	}
}

func (c *Coordinator) tellBegin(d *ledger.Decision, was *ledger.State, reached uint64) {
	from := fmt.Sprintf("the checkpoint at step %d", d.Step/c.cfg.Phases)
	if d.CutTimeline == 0 {
		from = "the start"
	}
	if was.Timeline == 0 {
		c.happened(watch.Start, 0, "%d workers serve %d ranks", len(c.serving()), len(c.led.Ranks))
		return
	}
	if (d.Paused && was.AtStop() || c.led.Finished) && d.Step == was.Newest().Step && c.led.ShardMoves > was.ShardMoves {
		return // it only moves
	}
	if !d.Paused && was.Rests() {
		c.happened(watch.Start, d.Step, "resumes from %s%s", from, c.tellNumerics(was))
		return
	}
	why := "back to " + from
	var anew []int
	var lost []string
	for i, node := range was.Or(c.cfg.Owners).Nodes() {
		if !d.Has(node) && !slices.Contains(lost, node) {
			lost = append(lost, node)
		} else if d.Owner(i).Node == node && d.Owner(i) != was.Owner(i) {
			anew = append(anew, i)
		}
	}
	if len(lost) > 0 {
		why = fmt.Sprintf("%s replaced: %s", areNamed(lost), why)
	}
	if len(anew) > 0 {
		who := watch.List(c.owners(anew))
		why = fmt.Sprintf("%s began anew: %s", cmp.Or(who, "shard "+numbers(anew)), why)
	}
	reached, c.before = max(reached, c.before), 0
	if reached > d.Step {
		why += fmt.Sprintf("; %d steps are made again", (reached-d.Step)/c.cfg.Phases)
	}
	c.happened(watch.Rollback, d.Step, "%s%s", why, c.tellNumerics(was))
}

// tellOwners says which shards went from which server to which.
func (c *Coordinator) tellOwners(d *ledger.Decision, was *ledger.State) {
	before := was.Or(c.cfg.Owners).Nodes()
	if len(before) != len(d.Owners) {
		c.happened(watch.Moved, d.Step, "%d shards in place of %d", len(d.Owners), len(before))
		return
	}
	order, moved := movesOf(len(before), func(k int) move { return move{before[k], c.owner(k)} })
	for _, m := range order {
		for _, k := range moved[m] {
			c.shards[k].gone = false // its server is not back
		}
		c.happened(watch.Moved, d.Step, "shard %s moved from %s to %s", numbers(moved[m]), m.from, m.to)
	}
}

type move struct{ from, to string }

// movesOf groups those of n ranks or shards that moved by their way.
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

// tellView says which ranks went from whom to whom. That workers leave when all is done
// is nothing to tell.
func (c *Coordinator) tellView(was *ledger.State, reached uint64) {
	order, moved := movesOf(min(len(was.Ranks), len(c.led.Ranks)), func(r int) move { return move{was.Ranks[r].Worker, c.led.Ranks[r].Worker} })
	if was.View == 0 || reached >= c.cfg.Steps || c.led.Finished || c.led.Stopped || c.led.Halted {
		return
	}
	for _, m := range order {
		switch whom := c.whom(moved[m]); {
		case m.from == "":
			c.happened(watch.Moved, reached, "%s took %s", m.to, whom)
		case m.to == "":
			c.happened(watch.Moved, reached, "%s is gone: nobody serves %s", m.from, whom)
		default:
			c.happened(watch.Moved, reached, "%s moved from %s to %s", whom, m.from, m.to)
		}
	}
}

// serving are the workers that have ranks.
func (c *Coordinator) serving() []string {
	var names []string
	for _, m := range c.led.Ranks {
		if m.Worker != "" && !slices.Contains(names, m.Worker) {
			names = append(names, m.Worker)
		}
	}
	return names
}

// hearServers says which servers fell silent since the last call, and which are back.
func (c *Coordinator) hearServers(now time.Duration) {
	if c.cutOff != 0 || c.led.Timeline == 0 || c.led.Finished || c.led.Halted || c.state() == watch.Stopped {
		return
	}
	var silent, back []int
	for i := range c.shards {
		x := &c.shards[i]
		gone := x.present && c.absent(i, now)
		if gone && !x.gone {
			silent = append(silent, i)
		} else if !gone && x.gone {
			back = append(back, i)
		}
		x.gone = gone
	}
	if len(silent) > 0 {
		c.happened(watch.Silent, c.reached(), "%s silent, with shard %s", c.are(silent), numbers(silent))
	}
	if len(back) > 0 {
		c.happened(watch.Back, c.reached(), "%s back, with shard %s", c.are(back), numbers(back))
	}
}

// are begins a sentence about the owners of shards.
func (c *Coordinator) are(shards []int) string { return areNamed(c.owners(shards)) }

func areNamed(names []string) string {
	if len(names) > 1 {
		return watch.List(names) + " are"
	}
	return cmp.Or(watch.List(names), "a server") + " is"
}
