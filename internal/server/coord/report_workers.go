package coord

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"tributary/internal/core/protocol"
	"tributary/internal/core/watch"
)

// forRanks returns a wait for the workers whose contributions are missing at the shard that is furthest behind, or nil;
// gaps at other shards are only symptoms. A silent server also blocks its workers, so no worker is named until every
// shard has sent a message since the wait began.
func (rp *reporter) forRanks(now time.Duration) *watch.Wait {
	lacking := -1
	for i := range rp.shards.all {
		if x := &rp.shards.all[i]; len(x.missing) > 0 && (lacking < 0 || x.lo < rp.shards.all[lacking].lo) {
			lacking = i
		}
	}
	if lacking < 0 {
		return nil
	}
	x := &rp.shards.all[lacking]
	if quiet := rp.shards.quiet(now); len(quiet) > 0 {
		return rp.forServers(quiet, now)
	}
	if slices.ContainsFunc(rp.shards.all, func(s shardInfo) bool { return s.seen < x.since }) {
		return nil
	}
	var names []string
	for _, r := range x.missing {
		if m, ok := rp.led.Member(r); ok && !slices.Contains(names, m.Worker) {
			names = append(names, m.Worker)
		}
	}
	slices.Sort(names)
	wait := now - rp.awaitedSince(names, x.since)
	invited := rp.cfg.Ranks
	if rp.led.Open {
		invited = len(rp.led.Round.Clients)
	}
	if len(x.missing) >= invited && wait < max(longStep, longStepTimes*x.took) {
		return nil // all workers are still computing
	}
	if rp.nodesAdvance(names, now) {
		return nil
	}
	done := rp.cfg.Progress(x.lo)
	open := fmt.Sprint("Step ", done) // Steps count from 0, as in scripts, and rounds from 1.
	if rp.rounds.members.Draws() || rp.unit() == "round" {
		open = fmt.Sprint("Round ", done+max(1, rp.cfg.Stride))
	}
	w := &watch.Wait{Kind: watch.ForWorker, Names: names, Seconds: wait.Seconds(), Text: watch.List(rp.withAwaitedProcesses(names)),
		Hint: fmt.Sprintf("%s lacks %s.", open, rp.describeRanks(x.missing))}
	switch {
	case len(names) == 0:
		w.Text = "a worker to take over " + rp.describeRanks(x.missing)
	case !slices.ContainsFunc(names, rp.workers.lives):
		w.Text += ", lost"
	}
	rp.addRestartHint(w, names)
	return w
}

// awaitedSince returns when the wait for the named workers began, whose ranks a shard has lacked since the given time. A
// live worker is not to blame for the time before it took over from a lost one.
func (rp *reporter) awaitedSince(names []string, lacked time.Duration) time.Duration {
	since := lacked
	for _, name := range names {
		if !rp.workers.lives(name) {
			return lacked
		}
		since = max(since, rp.workers.lostAt, rp.workers.byName[name].arrived)
	}
	return since
}

// nodesAdvance reports whether the named workers all still compute the rounds of large nodes, whose steps are long.
func (rp *reporter) nodesAdvance(names []string, now time.Duration) bool {
	stands := func(name string) bool {
		w := rp.workers.byName[name]
		return w == nil || !w.alive || w.nodes.advanced == 0 || now-w.nodes.advanced > longStep
	}
	return rp.cfg.Anew && len(names) > 0 && !slices.ContainsFunc(names, stands)
}

// completedRound returns the latest round that w's nodes have completed and not committed, or 0.
func (rp *reporter) completedRound(w *worker) uint64 {
	if !w.alive || w.nodes.timeline != rp.led.Timeline || w.nodes.Completed <= rp.cfg.Progress(rp.led.Next) {
		return 0
	}
	return w.nodes.Completed
}

// reportNeighbourAfter is how long a node must have waited for a message before the status names the neighbour.
const reportNeighbourAfter = time.Second

// waitsForNeighbour reports whether w's latest heartbeat names a wait that still blocks the open step.
func (rp *reporter) waitsForNeighbour(w *worker) bool {
	if w == nil || !w.alive || w.nodes.timeline != rp.led.Timeline || w.nodes.Round <= rp.cfg.Progress(rp.led.Next) {
		return false
	}
	m, _ := rp.led.Member(w.nodes.Node)
	return m.Worker == w.name
}

// forNeighbour returns the wait for a neighbour's message that blocks a decentralized job, or nil. A wait spreads along
// the edges, one round later at each node, so the cause is the wait in the earliest round. Among those it is one for a
// worker that does not itself wait.
func (rp *reporter) forNeighbour(now time.Duration) *watch.Wait {
	if rp.cfg.Stride == 0 || len(rp.shards.quiet(now)) > 0 {
		return nil
	}
	blocked := func(w *worker) bool { return rp.waitsForNeighbour(w) && w.nodes.Waited >= reportNeighbourAfter }
	awaited := func(w *worker) string {
		m, _ := rp.led.Member(w.nodes.Neighbour)
		return m.Worker
	}
	var first *worker
	for _, w := range rp.workers.order {
		if blocked(w) && (first == nil || w.nodes.Round < first.nodes.Round ||
			w.nodes.Round == first.nodes.Round && blocked(rp.workers.byName[awaited(first)]) && !blocked(rp.workers.byName[awaited(w)])) {
			first = w
		}
	}
	if first == nil {
		return nil
	}
	r, name := &first.nodes, awaited(first)
	w := &watch.Wait{Kind: watch.ForWorker, Seconds: (r.Waited + now - first.seen).Seconds(), Text: fmt.Sprintf("a worker to take over node %d", r.Neighbour),
		Hint: fmt.Sprintf("In round %d, %s.", r.Round, protocol.NeighbourWait(r.Node, first.name, r.Neighbour, name))}
	if name != "" {
		w.Names = []string{name}
		w.Text = name
		hint := w.Hint
		rp.addRestartHint(w, w.Names)
		if w.Hint != hint {
			w.Hint = hint + " " + w.Hint
		}
	}
	return w
}

// startTimeoutHint returns a sentence that says what happens when the start timeout expires, or "" if there is no
// timeout.
func (rp *reporter) startTimeoutHint(alive int) string {
	limit := watch.Span(rp.cfg.StartTimeout.Seconds())
	switch {
	case rp.cfg.StartTimeout == 0:
		return ""
	case alive == 0:
		return "After " + limit + " without a worker, the job halts. "
	}
	return "After " + limit + " the job starts with fewer workers. "
}

// addRestartHint adds to w how to restart the lost workers among names, if the job reserves their ranks for them. The
// hint includes a worker's name, because it may have been generated.
func (rp *reporter) addRestartHint(w *watch.Wait, names []string) {
	lost := slices.DeleteFunc(slices.Clone(names), func(n string) bool { return n == "" || rp.workers.lives(n) })
	if rp.cfg.OnLoss != protocol.Wait || len(lost) == 0 {
		return
	}
	if w.Names != nil { // otherwise keep the text that no worker is alive
		w.Text = watch.List(lost) + ", lost"
	}
	w.Names = lost
	if len(lost) > 1 {
		rp.addStartHint(w, "With on_loss: wait, no other worker takes over their ranks. ", "Start each again under its name, as in:", lost[0])
		return
	}
	rp.addStartHint(w, "With on_loss: wait, no other worker takes over its ranks. ", "Start it again under its name:", lost[0])
}

// addStartHint sets w's hint to why followed by hint, and its command to one that starts a worker, under name if that
// is not empty. For a user's own program it gives advice instead of a command.
func (rp *reporter) addStartHint(w *watch.Wait, why, hint, name string) {
	w.Hint = why + hint
	w.Command = "tributary worker run --job " + rp.cfg.Job
	if name != "" {
		w.Command += " --name " + name
	}
	if rp.cfg.Own {
		w.Hint = why + watch.OwnWorkers
		w.Command = ""
		if rp.cfg.Stride > 0 {
			w.Hint = why + watch.OwnNodes
		} else if name != "" {
			w.Hint += ", as worker " + name
		}
		w.Hint += "."
	}
}

// describeRanks formats ranks for a message, as in "rank 1, 2". In a federated round it names their clients instead, at
// most ten.
func (rp *reporter) describeRanks(ranks []int) string {
	const most = 10
	if rp.cfg.Stride > 0 {
		return "node " + numbers(ranks)
	}
	if rp.led.Round == nil {
		return "rank " + numbers(ranks)
	}
	var clients []int
	for _, r := range ranks {
		if client := rp.led.Round.Client(r); client >= 0 {
			clients = append(clients, client)
		}
	}
	slices.Sort(clients)
	if n := len(clients) - most; n > 0 {
		return fmt.Sprintf("client %s and %d others", numbers(clients[:most]), n)
	}
	return "client " + numbers(clients)
}

// numbers formats x as a comma-separated list.
func numbers(x []int) string {
	return strings.Trim(strings.ReplaceAll(fmt.Sprint(x), " ", ", "), "[]")
}
