package coord

import (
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
	// tellBusy is how long a shard may work at one thing before people hear of it.
	tellBusy = 2 * time.Second
	// quietAfter is how long the owner of a shard, which says twice a second that it
	// lives, may be silent before it and not a worker is what the job waits for.
	quietAfter = 1200 * time.Millisecond
	// A step that nobody has pushed yet is not waited for, unless it takes so long, or
	// so many times what the last one took.
	longStep      = 10 * time.Second
	longStepTimes = 3
)

// waiting names whom the job waits for: the first cause, not what follows from it. Nil
// stands for nobody.
func (c *Coordinator) waiting(now time.Duration) *watch.Wait {
	if c.cutOff != 0 && !c.led.Finished && !c.led.Halted {
		return &watch.Wait{Kind: watch.ForBroker, Seconds: (now - c.cutOff).Seconds(), Text: "the broker", Hint: watch.BrokerHint}
	}
	if p := c.pending; c.unstored != "" && p != nil && p.Kind != ledger.Cut && p.Kind != ledger.Finish { // without which the job goes on
		return &watch.Wait{Kind: watch.ForBroker, Seconds: (now - c.asked).Seconds(), Text: "a decision that is not stored: " + c.unstored, Hint: "The job continues by itself when there is room."}
	}
	var absent []int
	for i := range c.shards {
		if c.absent(i, now) {
			absent = append(absent, i)
		}
	}
	alive, room := len(c.alive()), c.forRoom(now)
	disk := slices.IndexFunc(c.shards, func(s shardInfo) bool { return s.disk != "" })
	switch {
	case disk >= 0 && len(absent) == 0 && !c.led.Halted: // also of a job that has ended: its model cannot be read
		w := &watch.Wait{Kind: watch.ForCheckpoint, Names: c.owners([]int{disk}), Seconds: (now - c.shards[disk].diskAt).Seconds(), Text: c.shards[disk].disk}
		if c.shards[disk].full != "" {
			w.Hint = "The job continues by itself when the disk takes the checkpoint."
		}
		return w
	case c.led.Finished || c.led.Halted && c.mixed.server == "":
		return nil
	case c.mixed.server != "":
		return c.forUpgrade(now)
	case room != nil:
		return room
	case len(absent) > 0:
		return c.forServers(absent, now)
	case c.state() == watch.Stopped:
		return nil
	case c.uncopied != 0 && (c.led.Stopped || c.reached() >= c.cfg.Steps):
		return &watch.Wait{Kind: watch.ForCheckpoint, Seconds: (now - c.uncopied).Seconds(), Text: "a second copy of its checkpoint", Hint: "If no server takes one for 10 s, one copy counts."}
	case c.led.Timeline == 0 && alive < c.cfg.Workers:
		w := &watch.Wait{Kind: watch.ForStart, Seconds: (now - c.started).Seconds(), Text: fmt.Sprintf("workers: %d of %d have joined", alive, c.cfg.Workers)}
		c.toStart(w, c.patience(alive), "Start more with:", "")
		return w
	case alive == 0:
		heard := c.started
		for _, w := range c.workers {
			heard = max(heard, w.seen)
		}
		w := &watch.Wait{Kind: watch.ForWorker, Seconds: (now - heard).Seconds(), Text: "a worker: none is alive"}
		c.toStart(w, "", "Start one with:", "")
		c.callBack(w, slices.Sorted(maps.Keys(c.holders)))
		return w
	}
	for i := range c.shards {
		if x := &c.shards[i]; x.busy >= tellBusy {
			return &watch.Wait{Kind: watch.ForServer, Names: c.owners([]int{i}), Seconds: x.busy.Seconds(), Text: fmt.Sprintf("shard %d, which computes", i)}
		}
	}
	if c.learners != nil {
		return c.learners.waiting(now)
	}
	return c.forRanks(now)
}

// patience says what happens when the time for workers to join is up.
func (c *Coordinator) patience(alive int) string {
	limit := watch.Span(c.cfg.StartTimeout.Seconds())
	switch {
	case c.cfg.StartTimeout == 0:
		return ""
	case alive == 0:
		return "After " + limit + " without any the job halts. "
	}
	return "After " + limit + " it starts with fewer. "
}

// absent reports whether the owner of a shard counts as gone.
func (c *Coordinator) absent(shard int, now time.Duration) bool {
	return !c.shards[shard].present || c.silence(shard, now) > c.cfg.WorkerTimeout
}

// silence is how long the owner of a shard has not been heard.
func (c *Coordinator) silence(shard int, now time.Duration) time.Duration {
	return now - max(c.shards[shard].seen, c.started, c.joined)
}

// Connected reports whether the coordinator has the broker, without which it hears nobody:
// their silence is then no news.
func (c *Coordinator) Connected(ok bool, now time.Duration) {
	switch {
	case !ok && c.cutOff == 0:
		c.cutOff = max(now, 1)
	case ok && c.cutOff != 0:
		c.cutOff, c.joined = 0, now
	}
}

// owners are the nodes that hold shards, as far as they are known.
func (c *Coordinator) owners(shards []int) []string {
	var names []string
	for _, i := range shards {
		if name := c.owner(i); name != "" && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func (c *Coordinator) forServers(shards []int, now time.Duration) *watch.Wait {
	w := &watch.Wait{Kind: watch.ForServer, Names: c.owners(shards), Hint: "It does not answer. " + watch.ReplaceHint(c.cfg.Job, c.cfg.Replace)}
	if !c.cfg.Copies {
		w.Hint = "It does not answer. " + watch.ServerHint
	}
	if c.led.Timeline == 0 && now-c.started < quietAfter {
		w.Hint = "The job was submitted just now."
	}
	for _, i := range shards {
		w.Seconds = max(w.Seconds, c.silence(i, now).Seconds())
	}
	if w.Text = watch.List(w.Names); w.Text == "" {
		w.Text = "the owner of shard " + numbers(shards)
	}
	return w
}

// forRanks names the workers whose contributions are missing, at the shards that are
// behind all others: what is missing elsewhere follows from that. With a server silent,
// its workers cannot go on, so none of them is named until all servers were heard after
// the wait began.
func (c *Coordinator) forRanks(now time.Duration) *watch.Wait {
	lacking := -1
	for i := range c.shards {
		if x := &c.shards[i]; len(x.missing) > 0 && (lacking < 0 || x.lo < c.shards[lacking].lo) {
			lacking = i
		}
	}
	if lacking < 0 {
		return nil
	}
	x := &c.shards[lacking]
	if quiet := c.quietShards(now); len(quiet) > 0 {
		return c.forServers(quiet, now)
	}
	if slices.ContainsFunc(c.shards, func(s shardInfo) bool { return s.seen < x.since }) {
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
	if len(x.missing) == c.cfg.Ranks && wait < max(longStep, longStepTimes*x.took) {
		return nil // they all compute
	}
	lacks := "Step %d lacks %s."
	if c.members.Draws() {
		lacks = "Round %d lacks %s."
	}
	w := &watch.Wait{Kind: watch.ForWorker, Names: names, Seconds: wait.Seconds(), Text: watch.List(names), Hint: fmt.Sprintf(lacks, x.lo/c.cfg.Phases+1, c.whom(x.missing))}
	switch {
	case len(names) == 0:
		w.Text = "a worker that takes " + c.whom(x.missing)
	case !slices.ContainsFunc(names, c.lives):
		w.Text += ", lost"
	}
	c.callBack(w, names)
	return w
}

// quietShards are those whose heartbeats are overdue.
func (c *Coordinator) quietShards(now time.Duration) (quiet []int) {
	for i := range c.shards {
		if c.silence(i, now) > quietAfter {
			quiet = append(quiet, i)
		}
	}
	return quiet
}

func (c *Coordinator) lives(worker string) bool {
	w := c.workers[worker]
	return w != nil && w.alive
}

// callBack adds how to start a lost worker again, if the job keeps its ranks for it: under
// its name, which nobody remembers that was made up.
func (c *Coordinator) callBack(w *watch.Wait, names []string) {
	lost := slices.DeleteFunc(slices.Clone(names), func(n string) bool { return n == "" || c.lives(n) })
	if c.cfg.OnLoss != protocol.Wait || len(lost) == 0 {
		return
	}
	if w.Names != nil { // else none is alive, which says more
		w.Text = watch.List(lost) + ", lost"
	}
	w.Names = lost
	if len(lost) > 1 {
		c.toStart(w, "With on_loss: wait nobody else takes their ranks. ", "Start each again under its name, as in:", lost[0])
		return
	}
	c.toStart(w, "With on_loss: wait nobody else takes its ranks. ", "Start it again under its name:", lost[0])
}

// toStart adds to a wait why and how a worker is started, under a name if that is not
// empty. The hint leads to the command, if there is one.
func (c *Coordinator) toStart(w *watch.Wait, why, hint, name string) {
	w.Hint, w.Command = why+hint, "ps worker run --job "+c.cfg.Job
	if name != "" {
		w.Command += " --name " + name
	}
	if c.cfg.Own {
		w.Hint, w.Command = why+watch.OwnWorkers, ""
		if name != "" {
			w.Hint += ", as worker " + name
		}
		w.Hint += "."
	}
}

// whom names ranks as people know them: in a round as its clients, the first of them by
// number.
func (c *Coordinator) whom(ranks []int) string {
	const most = 10
	if c.led.Round == nil {
		return "rank " + numbers(ranks)
	}
	var who []int
	for _, r := range ranks {
		if client := c.led.Round.Client(r); client >= 0 {
			who = append(who, client)
		}
	}
	slices.Sort(who)
	if n := len(who) - most; n > 0 {
		return fmt.Sprintf("client %s and %d others", numbers(who[:most]), n)
	}
	return "client " + numbers(who)
}

// numbers puts them into a sentence.
func numbers(x []int) string {
	return strings.Trim(strings.ReplaceAll(fmt.Sprint(x), " ", ", "), "[]")
}
