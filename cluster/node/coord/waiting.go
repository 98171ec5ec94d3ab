package coord

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"tributary/ledger"
	"tributary/protocol"
	"tributary/watch"
)

const (
	// reportBusyAfter is how long a shard may compute without a pause before the status names it as the blocker.
	reportBusyAfter = 2 * time.Second
	// quietAfter is how long a shard, which sends a heartbeat twice a second, may be silent before the status blames
	// its server rather than a worker.
	quietAfter = 1200 * time.Millisecond
	// A step for which no worker has pushed yet counts as blocked only after longStep, and after longStepTimes the
	// duration of the previous step.
	longStep      = 10 * time.Second
	longStepTimes = 3
)

// waiting returns the root cause of what is blocking the job, or nil if nothing is.
func (c *Coordinator) waiting(now time.Duration) *watch.Wait {
	if c.disconnectedAt != 0 && !c.led.Finished && !c.led.Halted {
		return &watch.Wait{Kind: watch.ForBroker, Seconds: (now - c.disconnectedAt).Seconds(), Text: "the broker", Hint: watch.BrokerHint}
	}
	d := c.store.pending
	blocksTraining := d != nil && d.Kind != ledger.Checkpoint && d.Kind != ledger.Finish
	if c.store.unstored != "" && blocksTraining {
		return &watch.Wait{Kind: watch.ForBroker, Seconds: (now - c.store.asked).Seconds(), Text: "a decision that is not stored: " + c.store.unstored, Hint: storeHint}
	}
	if w := c.forUnfit(now); w != nil {
		return w
	}
	var absent []int
	for i := range c.shards.all {
		if c.shards.absent(i, now) {
			absent = append(absent, i)
		}
	}
	alive, room, backup := len(c.workers.alive()), c.forRoom(now), c.forBackup(now)
	disk := c.shards.firstAtDisk()
	switch {
	case disk >= 0 && len(absent) == 0 && !c.led.Halted: // this also blocks reading the model of a job that has ended
		w := &watch.Wait{Kind: watch.ForCheckpoint, Names: c.placement.owners([]int{disk}), Seconds: (now - c.shards.all[disk].diskAt).Seconds(), Text: c.shards.all[disk].disk}
		if c.shards.all[disk].full != "" {
			w.Hint = "The job continues by itself once the checkpoint can be written."
		}
		return w
	case c.led.Finished || c.led.Halted && c.placement.mixed.server == "":
		return nil
	case c.placement.mixed.server != "":
		return c.forUpgrade(now)
	case room != nil:
		return room
	case len(absent) > 0:
		return c.forServers(absent, now)
	case c.stop.jobState() == watch.Stopped:
		return nil
	case backup != nil:
		return backup
	case c.placement.uncopied != 0 && (c.led.Stopped || c.shards.reached() >= c.cfg.Steps):
		return &watch.Wait{Kind: watch.ForCheckpoint, Seconds: (now - c.placement.uncopied).Seconds(), Text: "a second copy of its checkpoint", Hint: "If no server makes a copy within 10 s, the checkpoint is recorded with one."}
	case c.clients != nil: // It names the missing clients below.
	case c.led.Timeline == 0 && alive < c.cfg.Workers:
		w := &watch.Wait{Kind: watch.ForStart, Seconds: (now - c.started).Seconds(), Text: fmt.Sprintf("workers: %d of %d have joined", alive, c.cfg.Workers)}
		c.addStartHint(w, c.startTimeoutHint(alive), "Start more with:", "")
		return w
	case alive == 0:
		heard := c.started
		for _, w := range c.workers.byName {
			heard = max(heard, w.seen)
		}
		w := &watch.Wait{Kind: watch.ForWorker, Seconds: (now - heard).Seconds(), Text: "a worker: none is alive"}
		c.addStartHint(w, "", "Start one with:", "")
		c.addRestartHint(w, slices.Sorted(maps.Keys(c.holders)))
		return w
	}
	for i := range c.shards.all {
		if x := &c.shards.all[i]; x.busy >= reportBusyAfter {
			return &watch.Wait{Kind: watch.ForServer, Names: c.placement.owners([]int{i}), Seconds: x.busy.Seconds(), Text: fmt.Sprintf("shard %d, which is still computing", i)}
		}
	}
	if c.learners != nil {
		if quiet := c.shards.quiet(now); len(quiet) > 0 {
			return c.forServers(quiet, now)
		}
		return c.learners.waiting(now)
	}
	if c.clients != nil {
		if w := c.clients.waiting(now); w != nil || !c.led.Open {
			return w
		}
		return c.forRanks(now)
	}
	if w := c.forNeighbour(now); w != nil {
		return w
	}
	return c.forRanks(now)
}

// startTimeoutHint returns a sentence that says what happens when the start timeout expires, or "" if there is no
// timeout.
func (c *Coordinator) startTimeoutHint(alive int) string {
	limit := watch.Span(c.cfg.StartTimeout.Seconds())
	switch {
	case c.cfg.StartTimeout == 0:
		return ""
	case alive == 0:
		return "After " + limit + " without a worker, the job halts. "
	}
	return "After " + limit + " the job starts with fewer workers. "
}

// Connected tells the coordinator whether it is connected to the broker. While it is not, silent peers do not time out.
func (c *Coordinator) Connected(ok bool, now time.Duration) {
	switch {
	case !ok && c.disconnectedAt == 0:
		c.disconnectedAt = max(now, 1)
	case ok && c.disconnectedAt != 0:
		c.disconnectedAt = 0
		c.joined = now
	}
}

func (c *Coordinator) forServers(shards []int, now time.Duration) *watch.Wait {
	w := &watch.Wait{Kind: watch.ForServer, Names: c.placement.owners(shards), Hint: "It does not answer. " + watch.ReplaceHint(c.cfg.Job, c.cfg.Replace)}
	if !c.cfg.Copies {
		w.Hint = "It does not answer. " + watch.ServerHint
	}
	w.Hint = cmp.Or(c.failoverHint(shards, now), w.Hint)
	if c.led.Timeline == 0 && now-c.started < quietAfter {
		w.Hint = "The job was submitted just now."
	}
	for _, i := range shards {
		w.Seconds = max(w.Seconds, c.shards.silence(i, now).Seconds())
	}
	w.Text = watch.List(w.Names)
	if w.Text == "" {
		w.Text = "the owner of shard " + numbers(shards)
	}
	return w
}

// forRanks returns a wait for the workers whose contributions are missing at the shard that is furthest behind, or nil;
// gaps at other shards are only symptoms. A silent server also blocks its workers, so no worker is named until every
// shard has sent a message since the wait began.
func (c *Coordinator) forRanks(now time.Duration) *watch.Wait {
	lacking := -1
	for i := range c.shards.all {
		if x := &c.shards.all[i]; len(x.missing) > 0 && (lacking < 0 || x.lo < c.shards.all[lacking].lo) {
			lacking = i
		}
	}
	if lacking < 0 {
		return nil
	}
	x := &c.shards.all[lacking]
	if quiet := c.shards.quiet(now); len(quiet) > 0 {
		return c.forServers(quiet, now)
	}
	if slices.ContainsFunc(c.shards.all, func(s shardInfo) bool { return s.seen < x.since }) {
		return nil
	}
	var names []string
	for _, r := range x.missing {
		if m, ok := c.led.Member(r); ok && !slices.Contains(names, m.Worker) {
			names = append(names, m.Worker)
		}
	}
	slices.Sort(names)
	wait := now - x.since
	invited := c.cfg.Ranks
	if c.led.Open {
		invited = len(c.led.Round.Clients)
	}
	if len(x.missing) >= invited && wait < max(longStep, longStepTimes*x.took) {
		return nil // all workers are still computing
	}
	lacks := "Step %d lacks %s."
	if c.rounds.members.Draws() || c.cfg.Stride > 0 {
		lacks = "Round %d lacks %s."
	}
	w := &watch.Wait{Kind: watch.ForWorker, Names: names, Seconds: wait.Seconds(), Text: watch.List(names),
		Hint: fmt.Sprintf(lacks, c.cfg.Progress(x.lo)+max(1, c.cfg.Stride), c.describeRanks(x.missing))}
	switch {
	case len(names) == 0:
		w.Text = "a worker to take over " + c.describeRanks(x.missing)
	case !slices.ContainsFunc(names, c.workers.lives):
		w.Text += ", lost"
	}
	c.addRestartHint(w, names)
	return w
}

// addRestartHint adds to w how to restart the lost workers among names, if the job reserves their ranks for them. The
// hint includes a worker's name, because it may have been generated.
func (c *Coordinator) addRestartHint(w *watch.Wait, names []string) {
	lost := slices.DeleteFunc(slices.Clone(names), func(n string) bool { return n == "" || c.workers.lives(n) })
	if c.cfg.OnLoss != protocol.Wait || len(lost) == 0 {
		return
	}
	if w.Names != nil { // otherwise keep the text that no worker is alive
		w.Text = watch.List(lost) + ", lost"
	}
	w.Names = lost
	if len(lost) > 1 {
		c.addStartHint(w, "With on_loss: wait, no other worker takes over their ranks. ", "Start each again under its name, as in:", lost[0])
		return
	}
	c.addStartHint(w, "With on_loss: wait, no other worker takes over its ranks. ", "Start it again under its name:", lost[0])
}

// addStartHint sets w's hint to why followed by hint, and its command to one that starts a worker, under name if that
// is not empty. For a user's own program it gives advice instead of a command.
func (c *Coordinator) addStartHint(w *watch.Wait, why, hint, name string) {
	w.Hint = why + hint
	w.Command = "tributary worker run --job " + c.cfg.Job
	if name != "" {
		w.Command += " --name " + name
	}
	if c.cfg.Own {
		w.Hint = why + watch.OwnWorkers
		w.Command = ""
		if name != "" {
			w.Hint += ", as worker " + name
		}
		w.Hint += "."
	}
}

// describeRanks formats ranks for a message, as in "rank 1, 2". In a federated round it names their clients instead, at
// most ten.
func (c *Coordinator) describeRanks(ranks []int) string {
	const most = 10
	if c.cfg.Stride > 0 {
		return "node " + numbers(ranks)
	}
	if c.led.Round == nil {
		return "rank " + numbers(ranks)
	}
	var clients []int
	for _, r := range ranks {
		if client := c.led.Round.Client(r); client >= 0 {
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
