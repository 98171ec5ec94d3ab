package coord

import (
	"cmp"
	"fmt"
	"slices"

	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
)

// emitEvents adds the events for decision d to the job's history. was is the state before d, and reached is the highest
// step that any shard had reached.
func (rp *reporter) emitEvents(d *ledger.Decision, was *ledger.State, reached uint64) {
	switch step := rp.slowestAt(d); d.Kind {
	case ledger.Begin:
		rp.emitBegin(d, was, reached)
		rp.emitShardMoves(d, was)
	case ledger.Failover:
		rp.emitFailover(d, was)
	case ledger.Lead:
		rp.emit(watch.Moved, max(reached, rp.shards.before, rp.led.Newest().Step), "the coordinator moved from %s to %s", cmp.Or(was.Leader, rp.cfg.Leader), d.Leader)
	case ledger.View:
		rp.emitRankMoves(was, reached)
	case ledger.Register:
		rp.emit(watch.Registered, reached, "%s", describeRegisters(d))
	case ledger.Checkpoint:
		rp.emit(watch.Checkpoint, step, "checkpoint at %s %d", rp.unit(), rp.cfg.Progress(step))
	case ledger.Stop:
		rp.emit(watch.Stop, step, "stops at %s %d: %s", rp.unit(), rp.cfg.Progress(step), d.Reason)
	case ledger.Finish:
		rp.emit(watch.End, d.Step, "finished after %d %ss", rp.cfg.Progress(d.Step), rp.unit())
	case ledger.Halt:
		rp.emit(watch.Halt, reached, "halted: %s", d.Reason)
	}
}

// unit returns the word for what the job counts.
func (rp *reporter) unit() string {
	if rp.cfg.Federated || rp.cfg.Stride > 0 {
		return "round"
	}
	return "step"
}

// slowestAt returns the step that messages give for decision d, which has just been applied. If ranks are at different
// steps, it is that of the slowest.
func (rp *reporter) slowestAt(d *ledger.Decision) uint64 {
	switch {
	case d.Kind == ledger.Begin:
		return rp.led.Slowest(rp.led.Base)
	case d.Kind == ledger.Checkpoint:
		return rp.led.SavedSteps()
	case d.InPlace:
		return min(d.Step, rp.shards.lowest())
	}
	return d.Step
}

func (rp *reporter) emitBegin(d *ledger.Decision, was *ledger.State, reached uint64) {
	from := fmt.Sprintf("the checkpoint at %s %d", rp.unit(), rp.userStep(rp.led.Base))
	if d.CutTimeline == 0 {
		from = "the start"
	}
	if was.Timeline == 0 && rp.clients != nil {
		rp.emit(watch.Start, 0, "%d clients are connected", rp.clients.available())
		return
	}
	if was.Timeline == 0 {
		workers, ranks := fmt.Sprint(len(rp.serving()), " workers serve"), "ranks"
		if len(rp.serving()) == 1 {
			workers = "1 worker serves"
		}
		if rp.cfg.Federated {
			ranks = "clients in each round"
		}
		rp.emit(watch.Start, 0, "%s %d %s", workers, len(rp.led.Ranks), ranks)
		return
	}
	rests := d.Paused && was.AtStop() || rp.led.Finished
	if rests && d.Step == was.Newest().Step && rp.led.ShardMoves > was.ShardMoves {
		return // the job only moves, which is no rollback
	}
	if !d.Paused && was.Rests() {
		rp.emit(watch.Start, rp.slowestAt(d), "resumes from %s%s", from, rp.numericsNote(was))
		return
	}
	why := "back to " + from
	var restarted []int
	var lost []string
	for i, node := range was.Or(rp.cfg.Owners).Nodes() {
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
		names := watch.List(rp.placement.owners(restarted))
		why = fmt.Sprintf("%s restarted: %s", cmp.Or(names, "shard "+numbers(restarted)), why)
	}
	reached = max(reached, rp.shards.before)
	rp.shards.forgetInherited()
	if reached > d.Step {
		why += fmt.Sprintf("; %d %ss are repeated", rp.cfg.Progress(reached-d.Step), rp.unit())
	}
	rp.emit(watch.Rollback, rp.slowestAt(d), "%s%s", why, rp.numericsNote(was))
}

// numericsNote returns a suffix for an event's text if the new timeline uses another numerics version than the state
// was, and "" otherwise.
func (rp *reporter) numericsNote(was *ledger.State) string {
	if rp.led.Numerics == was.Numerics || rp.led.NumericsFrom == 0 {
		return ""
	}
	return fmt.Sprintf("; its %ss from here on are computed with numerics version %d, those before with version %d", rp.unit(), rp.led.Numerics, was.Numerics)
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
func (rp *reporter) emitShardMoves(d *ledger.Decision, was *ledger.State) {
	before := was.Or(rp.cfg.Owners).Nodes()
	if len(before) != len(d.Owners) {
		rp.emit(watch.Moved, rp.slowestAt(d), "the number of shards changed from %d to %d", len(before), len(d.Owners))
		return
	}
	order, moved := movesOf(len(before), func(k int) move { return move{before[k], rp.placement.owner(k)} })
	for _, m := range order {
		for _, k := range moved[m] {
			rp.shards.forgetSilence(k)
		}
		rp.emit(watch.Moved, rp.slowestAt(d), "shard %s moved from %s to %s", numbers(moved[m]), m.from, m.to)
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
func (rp *reporter) emitRankMoves(was *ledger.State, reached uint64) {
	order, moved := movesOf(min(len(was.Ranks), len(rp.led.Ranks)), func(r int) move { return move{was.Ranks[r].Worker, rp.led.Ranks[r].Worker} })
	if was.View == 0 || reached >= rp.cfg.Steps || rp.led.Finished || rp.led.Stopped || rp.led.Halted {
		return
	}
	for _, m := range order {
		switch ranks := rp.describeRanks(moved[m]); {
		case m.from == "":
			rp.emit(watch.Moved, reached, "%s took %s", m.to, ranks)
		case m.to == "":
			rp.emit(watch.Moved, reached, "%s is gone: no worker serves %s", m.from, ranks)
		default:
			rp.emit(watch.Moved, reached, "%s moved from %s to %s", ranks, m.from, m.to)
		}
	}
}

// serving returns the names of the workers that have ranks.
func (rp *reporter) serving() []string {
	var names []string
	for _, m := range rp.led.Ranks {
		if m.Worker != "" && !slices.Contains(names, m.Worker) {
			names = append(names, m.Worker)
		}
	}
	return names
}

// emitServerChanges adds events for the servers of the shards that have stopped responding, or respond again.
func (rp *reporter) emitServerChanges(silent, back []int) {
	if len(silent) > 0 {
		rp.emit(watch.Silent, rp.shards.reached(), "%s not responding (shard %s)", rp.are(silent), numbers(silent))
	}
	if len(back) > 0 {
		rp.emit(watch.Back, rp.shards.reached(), "%s responding again (shard %s)", rp.are(back), numbers(back))
	}
}

// are returns the start of a sentence about the servers that own shards, such as "ps-1 is" or "ps-1 and ps-2 are".
func (rp *reporter) are(shards []int) string { return areNamed(rp.placement.owners(shards)) }

func areNamed(names []string) string {
	if len(names) > 1 {
		return watch.List(names) + " are"
	}
	return cmp.Or(watch.List(names), "a server") + " is"
}
