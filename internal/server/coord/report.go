package coord

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/core/watch"
	"tributary/internal/server/roster"
)

// reporter is the part of a coordinator that describes the status and the events. It is stateless.
type reporter struct {
	*core
	store     *proposals
	workers   *workerSet
	shards    *shardReports
	placement *placement
	stop      *stopping
	timed     *timedCheckpoints
	recovery  *recovery
	rounds    *roundState
	clients   *clients
	learners  *learners
}

// status implements [Coordinator.Status].
func (rp *reporter) status(now time.Duration) watch.Status {
	s := watch.Status{Job: rp.cfg.Job, Steps: rp.cfg.Progress(rp.cfg.Steps), Timeline: rp.led.Timeline, View: rp.led.View, Decisions: rp.led.N,
		Cut: rp.led.Newest(), Reason: rp.led.Reason, Trouble: rp.trouble(), Coordinator: rp.cfg.Node}
	serves := rp.ranksOf()
	s.Workers = make([]watch.Worker, 0, len(rp.workers.order))
	for _, w := range rp.workers.order {
		s.Workers = append(s.Workers, watch.Worker{Name: w.name, Incarnation: w.inc, Alive: w.alive, Silent: (now - w.seen).Seconds(),
			Ranks: serves[ledger.Member{Worker: w.name, Incarnation: w.inc}], Processes: w.sharedBy(),
			Round: rp.completedRound(w), Dropped: w.nodes.Dropped, Unreachable: w.unreachable})
	}
	if rp.led.Finished { // list its final workers, even if this coordinator never saw them
		s.Workers = rp.ended(s.Workers)
	}
	for i := range rp.shards.all {
		x := &rp.shards.all[i]
		one := watch.Shard{ID: i, Node: rp.placement.owner(i), Epoch: x.epoch, Present: x.present, Lo: x.lo, Hi: x.hi, Missing: slices.Clone(x.missing)}
		if rp.led.Finished && !x.present && i < len(rp.led.Epochs) { // the shard is idle
			one.Epoch = rp.led.Epochs[i]
			one.Present = true
			one.Lo = s.Cut.Step
			one.Hi = s.Cut.Step
		}
		if rp.led.Parts(s.Cut, rp.cfg.Shards) == len(rp.shards.all) {
			one.Holders = rp.placement.holdersOf(s.Cut, i, now)
		}
		s.Shards = append(s.Shards, one)
		s.UpdateNanos = max(s.UpdateNanos, x.nanos)
		s.EFResets += x.resets
	}
	s.Step, s.State = rp.progress()
	if s.State == watch.Finished || s.State == watch.Stopped {
		for i := range s.Shards { // no further gradients are expected
			s.Shards[i].Missing = nil
		}
	}
	s.Amendments = new(rp.cfg.Amendments)
	s.Numerics = rp.led.Numerics
	s.NumericsFrom = rp.cfg.Progress(rp.led.NumericsFrom)
	s.Checkpoint = rp.userStep(s.Cut)
	s.CheckpointLead = rp.cfg.Progress(s.Cut.Step) - s.Checkpoint
	s.Step = max(s.Step, s.Checkpoint) // a new coordinator has no reports from a dead server's shards
	if rp.led.SavedAt != 0 {
		s.CheckpointTime = time.Unix(rp.led.SavedAt, 0).UTC()
	}
	if s.State == watch.Running {
		s.StepEndsIn = rp.shards.timeUntil(rp.shards.lowest()+1, now).Seconds()
	}
	s.NoExtra = rp.timed.whyNoExtra(now)
	s.Unsaved = rp.unsavedSteps()
	s.Skipped = rp.led.Skipped
	s.Resuming = rp.recovery.resume
	s.Rollbacks = rp.led.Rollbacks
	s.RankMoves = rp.led.Moves
	s.Nodes = rp.nodes(now)
	s.OneCopy = rp.oneCopy(now)
	s.ShardMoves = rp.led.ShardMoves
	if rp.stop.moving() {
		s.Moving = cmp.Or(rp.led.Reason, rp.stop.why)
		s.Reason = ""
		rp.describeFull(&s)
	}
	s.Vanished = rp.vanished(s.State, now)
	rp.describeSlow(&s, now)
	s.Uneven = rp.uneven(&s)
	rp.describeBackups(&s, now)
	s.StepTimeouts = rp.workers.stepTimeouts(now)
	s.SameData = rp.sameDataWarning()
	s.Excess = rp.shards.excess()
	s.Privacy = rp.cfg.Privacy.Report(rp.led.Spent)
	s.Participation = rp.participation()
	s.BudgetSpent = rp.budgetSpent()
	s.Embeddings = rp.shards.embeddings()
	if rp.learners != nil {
		rp.learners.describe(&s)
	}
	if rp.clients != nil {
		rp.clients.describe(&s, now)
	}
	s.WaitingFor = rp.storeBlocks(rp.waiting(now), now)
	s.CannotMove = rp.placement.cannotMove(now)
	if s.Trouble == "" && rp.store.isLate() {
		s.Trouble = "the brokers' store does not answer"
	}
	return s
}

// progress implements [Coordinator.Progress].
func (rp *reporter) progress() (step uint64, state watch.State) {
	state, step = rp.stop.jobState(), rp.cfg.Steps
	for i := range rp.shards.all {
		step = min(step, rp.shards.all[i].lo)
	}
	if state == watch.Finished || state == watch.Stopped {
		step = rp.led.SavedSteps() // shards report their progress only periodically
	}
	return rp.cfg.Progress(step), state
}

// unsavedSteps returns the number of updates since the latest checkpoint, of the fastest rank or of one that catches up.
func (rp *reporter) unsavedSteps() uint64 {
	newest := rp.led.Newest()
	steps := rp.cfg.Progress(max(rp.shards.unsavedTo(), newest.Step)) - rp.cfg.Progress(newest.Step)
	if rp.led.CatchingUp {
		steps = max(steps, rp.cfg.Progress(rp.shards.lowest())-rp.userStep(newest))
	}
	return steps
}

// ended returns known with the workers of the final rank assignment added, sorted by name.
func (rp *reporter) ended(known []watch.Worker) []watch.Worker {
	for m, ranks := range rp.ranksOf() {
		if m.Worker != "" && rp.workers.byName[m.Worker] == nil {
			known = append(known, watch.Worker{Name: m.Worker, Incarnation: m.Incarnation, Ranks: ranks})
		}
	}
	slices.SortFunc(known, func(a, b watch.Worker) int { return cmp.Compare(a.Name, b.Name) })
	return known
}

// trouble returns the reason why checkpoints cannot be recorded at present, or "" if they can.
func (rp *reporter) trouble() string {
	if rp.store.unstored != "" {
		return rp.store.unstored
	}
	for i := range rp.shards.all {
		if s := &rp.shards.all[i]; s.full != "" {
			return s.full
		}
	}
	return ""
}

// nodes returns the status of the job's servers, sorted by name.
func (rp *reporter) nodes(now time.Duration) []watch.Node {
	of := map[string]*watch.Node{}
	if rp.cfg.Node != "" {
		of[rp.cfg.Node] = &watch.Node{Name: rp.cfg.Node, Alive: true, Coordinates: true}
	}
	for i := range rp.shards.all {
		name := rp.placement.owner(i)
		n := of[name]
		if n == nil {
			n = &watch.Node{Name: name, Alive: true}
			of[name] = n
		}
		n.Shards = append(n.Shards, i)
		if rp.led.Finished {
			continue // its shards are idle and send nothing
		}
		n.Alive = n.Alive && !rp.shards.absent(i, now)
		n.Silent = max(n.Silent, rp.shards.silence(i, now).Seconds())
	}
	for k := range rp.led.Backups {
		b, has := rp.led.Backup(k)
		if !has {
			continue
		}
		n := of[b.Node]
		if n == nil || len(n.Shards)+len(n.Backups) == 0 { // No primary tells whether it is alive.
			silence := rp.placement.serverSilence(b.Node, now)
			n = &watch.Node{Name: b.Node, Alive: silence <= roster.SilentAfter, Silent: silence.Seconds(), Coordinates: b.Node == rp.cfg.Node}
			of[b.Node] = n
		}
		n.Backups = append(n.Backups, k)
	}
	out := make([]watch.Node, 0, len(of))
	for _, name := range slices.Sorted(maps.Keys(of)) {
		if s := rp.placement.servers.Get(name); s != nil {
			of[name].Leaving = s.Is(roster.Leaving)
		}
		out = append(out, *of[name])
	}
	return out
}

// oneCopy explains why the latest checkpoint lacks a second copy although other servers exist. It returns "" if no copy
// is missing.
func (rp *reporter) oneCopy(now time.Duration) string {
	single := rp.led.Single && rp.led.Newest().Timeline == rp.led.Timeline && !rp.led.Finished
	copied := func(holders []string) bool { return len(holders) >= roster.Copies }
	if !single || rp.placement.everyPart(rp.led.Newest(), now, copied) {
		return ""
	}
	for _, s := range rp.placement.servers.All() {
		if s.Alive(now) && s.Trouble != "" {
			return fmt.Sprintf("%s cannot store a copy: %s", s.Node, s.Trouble)
		}
	}
	return "no other server has taken a copy"
}

// describeFull corrects the status of a job that is stopping because its tables are full, since it will not move.
func (rp *reporter) describeFull(s *watch.Status) {
	if s.State == watch.Running && rp.stop.currentKind() == stopToHalt {
		s.State = watch.Stopping
		s.Moving = ""
		s.Reason = "the embedding tables are full"
	}
}

// participation returns the counts for the status, or nil if the job's rounds invite no clients.
func (rp *reporter) participation() *watch.Participation {
	study := &rp.led.Study
	uncounted := rp.led.Finished && study.TookPart == 0 && study.Failed+study.Rejected == 0 // by an earlier release
	if !rp.rounds.members.Draws() || uncounted {
		return nil
	}
	p := &watch.Participation{TookPart: study.TookPart, Failed: study.Failed, Rejected: study.Rejected}
	if rp.clients != nil {
		p.Sites, p.Missing = rp.cfg.Clients, rp.clients.withoutUpdate()
	}
	return p
}

// sameDataWarning returns the status warning that two ranks read the same data, or nil if none do.
func (rp *reporter) sameDataWarning() *watch.SameData {
	pair := rp.shards.sameData()
	if pair == "" {
		return nil
	}
	text, hint := protocol.SameDataWarning(pair, rp.learners != nil)
	return &watch.SameData{Text: text, Hint: hint}
}
