package faults

import (
	"slices"

	"tributary/comm/wire"
	"tributary/internal/base/role"
	"tributary/internal/core/aggregate"
	"tributary/internal/core/ledger"
	"tributary/internal/core/replica"
	"tributary/internal/core/round"
	"tributary/optim"
	"tributary/shard"
)

// audit observes a simulated run from outside, and fails the run at the first violated guarantee. It sees what was
// sent, logged, decided and written, but not the internals of the state machines.
type audit struct {
	w      *world
	golden *golden // the results of the same plan without faults; nil if faults or timing can change them

	inputs    map[input]uint32         // checksums of committed gradients; recorded only in the fault-free run
	published map[published]uint32     // checksum of each version of a chunk that a shard has sent
	whole     map[uint64]uint32        // by version, checksum of the full parameters that a worker received
	states    map[rankStep]string      // state of each rank before each step
	closes    map[stepOf][]shard.Input // by step, the ranks and workers that the coordinator's commit decision lists
	rounds    map[stepOf]*ledger.Round // the rounds that have committed; nil in jobs without rounds
	computed  map[int][]computation    // by rank, every pushed gradient; empty if [Plan.Exact] is true
	could     map[stepOf]map[int][]int // by step and rank, the indices in computed of the gradients that match all committed chunks
	solutions map[stepOf]uint32        // the checksum of each step's aggregation weights
	losses    map[clientStep]said
	uncounted []int                        // the ranks whose updates the latest round left out
	counted   map[counted]bool             // contributions that are in the model of a timeline
	clients   clientStates                 // clients' local state; used only if steps may commit without some clients
	closed    map[uint64]stepOf            // by chunk, the highest version so far and the first timeline to reach it
	path      []step                       // the committed steps that no rollback has undone
	rotten    map[ledger.CheckpointID]bool // the checkpoints that were damaged on purpose
	copied    map[ledger.Part]bool         // checkpoint files that a second server has fetched or written
	fetched   map[ledger.Part]uint32       // the seals of the files that a server has copied from another
	pairs     map[pairKey]*pair
	holders   map[holder]bool
	masks     map[string]string // the payloads of a secure sum, by their masked zeros
	promises  map[promise]bool
	binding   map[shardOf]uint64    // the step that a shard last promised not to commit, so that the job can stop there
	endings   map[uint64]ending     // by timeline, the steps and client states that it had when it ended
	partial   []ledger.CheckpointID // checkpoints that the latest restore abandoned; they may be incomplete
	tables    tablesAudit
	stops     stopsAudit
	charged   uint64 // the number of committed rounds that the privacy budget must count
	told      bool   // An operator has chosen the checkpoint from which the job resumes.
}

type input struct {
	chunk int
	step  uint64
	rank  int
}

type published struct {
	timeline uint64
	chunk    uint32
	version  uint64
}

type counted struct {
	timeline uint64
	input
}

// said holds the metadata that a worker sends with a contribution.
type said struct {
	null bool
	loss float64
}

// clientStep identifies one client's contribution to a step. Rank and step are not enough, because a retried round may
// give the rank to another client.
type clientStep struct {
	client int // the rank, in a job without rounds
	try    uint64
	rankStep
}

type stepOf struct{ timeline, step uint64 }

type rankStep struct {
	rank int
	step uint64
}

func (a *audit) init(w *world, g *golden) {
	*a = audit{w: w, promises: map[promise]bool{}, binding: map[shardOf]uint64{}, copied: map[ledger.Part]bool{}, golden: g, endings: map[uint64]ending{}, inputs: map[input]uint32{}, published: map[published]uint32{}, whole: map[uint64]uint32{}, states: map[rankStep]string{}, closes: map[stepOf][]shard.Input{},
		rounds: map[stepOf]*ledger.Round{}, computed: map[int][]computation{}, could: map[stepOf]map[int][]int{}, closed: map[uint64]stepOf{}, pairs: map[pairKey]*pair{}, counted: map[counted]bool{}, solutions: map[stepOf]uint32{}, losses: map[clientStep]said{}, clients: clientStates{map[clientOf]string{}, map[int][]keptState{}}, rotten: map[ledger.CheckpointID]bool{}}
	a.stops = newStopsAudit()
	a.holders = map[holder]bool{}
	a.fetched = map[ledger.Part]uint32{}
	a.tables = tablesAudit{map[pushOf]*wire.Message{}, map[bucketOf][]plainBucket{}}
}

// shardLog holds the audit's observations of one owner of a shard in one timeline.
type shardLog struct {
	timeline uint64
	base     ledger.CheckpointID
	backup   bool             // The replica is a backup: it handles its primary's inputs, and sends nothing.
	next     uint64           // number of the next log entry
	version  map[int]uint64   // the next step of each chunk or, in an asynchronous job, of each chunk and rank
	ranks    map[input]uint64 // for each committed contribution, the number of its log entry plus 1; 0 means none

	handedOverAt uint64 // the first step of a replica that a handover has started
}

func (l *shardLog) enter(led *ledger.State) {
	if l.timeline != led.Timeline || l.ranks == nil {
		*l = shardLog{timeline: led.Timeline, base: led.Base, version: map[int]uint64{}, ranks: map[input]uint64{}}
	}
}

// shardDid checks the entries that a shard has logged and the messages that it is about to send.
func (a *audit) shardDid(r *driven, k int, outs []shard.Out) {
	if a.w.replay != nil {
		return
	}
	sh, l := r.Shard(), &r.log
	led := sh.Ledger()
	if led.Timeline > 0 || l.ranks == nil {
		l.enter(led)
	}
	a.stops.bases[led.Timeline] = led.Base
	l.backup = r.Role() == replica.Backup
	for _, e := range sh.LogSince(l.next) {
		a.checkFence(r, k, e.Step)
		a.logged(k, l, led, &e)
	}
	for i := range outs {
		a.w.noteSent(&outs[i].H, outs[i].Tail)
		switch o := &outs[i]; {
		case o.Kind == shard.ToWorker && o.H.Kind == wire.Ack && o.H.Level == wire.LevelApplied && (o.H.Code == wire.OK || o.H.Code == wire.ErrDuplicate):
			a.acked(k, l, &o.H)
		case (o.Kind == shard.ToWorker || o.Kind == shard.ToWorkers) && o.H.Kind == wire.Params && a.w.plan.Closing.Who != round.Each:
			a.params(k, &o.H)
		case o.Kind == shard.SaveCheckpoint:
			a.saves(led, o)
		case o.H.Kind == wire.Held && o.H.Lo <= o.H.Step && !l.backup:
			at := stepOf{o.H.Timeline, o.H.Step}
			if a.promises[promise{anyShard, at}] = true; o.H.Free <= at.step {
				a.promises[promise{k, at}], a.binding[shardOf{k, at.timeline}] = true, at.step
			}
		}
	}
}

// logged checks an entry of a shard's log, and that the log has no gaps.
func (a *audit) logged(k int, l *shardLog, led *ledger.State, e *shard.Entry) {
	w := a.w
	w.counts.Audited++
	w.moved = w.now
	if e.N != l.next {
		w.fail("shard %d: log entry %d follows entry %d", k, e.N, int64(l.next)-1)
		return
	}
	l.next++
	if e.Timeline != led.Timeline {
		w.fail("shard %d closed step %d of timeline %d in timeline %d", k, e.Step, e.Timeline, led.Timeline)
	}
	a.weighed(k, e)
	for c := e.Chunks.Lo; c < e.Chunks.Hi; c++ {
		in := e.Heads(c)
		for i := range in {
			if in[i].Timeline != e.Timeline {
				w.fail("shard %d counted a contribution of timeline %d in timeline %d (rank %d, step %d)", k, in[i].Timeline, e.Timeline, in[i].Rank, e.Step)
			}
		}
		for i := range in {
			a.ownSubmission(k, e.Step, &in[i])
			a.counted[counted{e.Timeline, input{c, e.Step, in[i].Rank}}] = true
		}
		a.closes1(k, l, led, e, c, in)
		a.updateRows(led, e, c)
	}
}

// solves reports whether the aggregation rule needs weights that one shard computes and sends to the other shards.
func (w *world) solves() bool { return !w.pipe.Agg.Spec().Streams() }

// weighed checks the aggregation weights that shard k logs for a step. All shards must log the same weights, exactly
// the contributing ranks must have a weight, and the logged loss must equal the loss computed with those weights.
func (a *audit) weighed(k int, e *shard.Entry) {
	w := a.w
	if !w.solves() {
		return
	}
	w.counts.Weighed++
	key, crc := stepOf{e.Timeline, e.Step}, wire.Checksum(wire.Bytes64(e.Solution))
	if was, ok := a.solutions[key]; ok && was != crc {
		w.fail("shard %d weighs the contributions to step %d differently from another shard", k, e.Step)
	}
	a.solutions[key] = crc
	if !w.plan.Recompute || w.plan.Waits.MaxLag > 0 { // A worker that recomputes a gradient may report a different loss.
		return
	}
	var rows []aggregate.Meta
	for _, in := range e.Heads(e.Chunks.Lo) {
		client := in.Rank
		if r := a.rounds[key]; r != nil {
			client = r.Client(in.Rank)
		}
		if said := a.losses[clientStep{client, tryOf(a.rounds[key]), rankStep{in.Rank, e.Step}}]; !said.null {
			rows = append(rows, aggregate.Meta{Rank: in.Rank, Loss: said.loss})
		}
	}
	weighed := aggregate.Step{Layout: w.layout}
	weighed.Begin(w.pipe.Agg.Spec(), w.plan.Seed, e.Step+1, rows, make([]float64, w.pipe.Agg.Spec().State))
	if err := weighed.Take(w.pipe.Agg.Spec(), e.Solution); err != nil {
		w.fail("shard %d weighs step %d, to which %d ranks contributed: %v", k, e.Step, len(rows), err)
	}
	// Chunks that PushPrefix sends early carry no loss value. Once it has been used, only shard 0 surely has the loss.
	if k > 0 && w.prefixes > 0 {
		return
	}
	if loss, _ := weighed.Loss(); loss != e.Loss {
		w.fail("shard %d logs the loss %v of step %d, its weights make %v", k, e.Loss, e.Step, loss)
	}
}

// closes1 checks the commit of one chunk by shard k. The chunk must commit its steps in order, each exactly once. The
// step must have one contribution from each of its ranks, with the right bytes.
func (a *audit) closes1(k int, l *shardLog, led *ledger.State, e *shard.Entry, chunk int, in []shard.Input) {
	w, p := a.w, &a.w.plan
	w.log(shardName(k), "closes", uint64(chunk), e.Step, e.Timeline)
	if led.Stopped && e.Step >= led.StopAt || led.StoppedInPlace() || led.AtStop() {
		w.fail("shard %d closed step %d although the job stops at %d", k, e.Step, led.StopAt)
	}
	slot, rank := chunk, 0
	if p.Closing.Who == round.Each {
		if len(in) != 1 {
			w.fail("shard %d applied %d contributions at once", k, len(in))
			return
		}
		rank = in[0].Rank
		slot += rank << 16
	}
	if _, ok := l.version[slot]; !ok {
		l.version[slot] = max(l.handedOverAt, a.rankStepIn(l.base, chunk, rank))
	}
	if e.Step != l.version[slot] {
		w.fail("shard %d closed step %d of chunk %d when step %d was due", k, e.Step, chunk, l.version[slot])
	}
	l.version[slot]++
	a.stops.applied[bucketOf{e.Timeline, chunk}] = max(a.stops.applied[bucketOf{e.Timeline, chunk}], e.Step+1)
	if at := a.closed[uint64(slot)]; at.step <= e.Step {
		a.closed[uint64(slot)] = stepOf{e.Timeline, e.Step + 1}
	} else if at.timeline != e.Timeline {
		w.counts.ClosesReplayed++
	}
	a.countedSet(k, e, chunk, in)
	for _, x := range in {
		a.countedBytes(k, e, x)
		l.ranks[input{chunk, e.Step, x.Rank}] = e.N + 1
	}
}

// countedSet checks which ranks contributed to a committed step. If the coordinator decides the members of steps, the
// contributors must be exactly those in its decision. In an ordinary synchronous job they must be all ranks.
func (a *audit) countedSet(k int, e *shard.Entry, chunk int, in []shard.Input) {
	w, p := a.w, &a.w.plan
	switch p.Closing.Who {
	case round.Each:
	case round.Decided:
		key := stepOf{e.Timeline, e.Step}
		want, ok := a.closes[key]
		if !ok && w.auth.old { // The store is an outdated backup. Its decisions are not audited, and a restore will discard them.
			return
		}
		if !ok {
			w.fail("shard %d closed step %d of timeline %d without a decision", k, e.Step, e.Timeline)
			return
		}
		a.hasQuorum(a.rounds[key], in)
		same := len(want) == len(in)
		for i := range want {
			same = same && want[i].Rank == in[i].Rank && want[i].Member == in[i].Member
		}
		if !same {
			w.fail("shard %d closed step %d of chunk %d with %v, decided were %v", k, e.Step, chunk, in, want)
		}
	default:
		if len(in) != p.Ranks {
			w.fail("shard %d closed step %d of chunk %d with %d of %d ranks", k, e.Step, chunk, len(in), p.Ranks)
		}
	}
}

// countedBytes checks that a committed chunk of a gradient has the same bytes as in the run without faults. If faults
// or timing can change the gradients, it checks instead that all chunks of a rank come from one computation.
func (a *audit) countedBytes(k int, e *shard.Entry, in shard.Input) {
	w := a.w
	key := input{in.Chunk, e.Step, in.Rank}
	switch {
	case w.plan.Exact() && a.golden == nil:
		a.inputs[key] = in.CRC
	case a.golden != nil:
		if want, ok := a.golden.inputs[key]; !ok || want != in.CRC {
			w.fail("shard %d: rank %d, step %d, chunk %d: other bytes than in the undisturbed run", k, in.Rank, e.Step, in.Chunk)
		}
	default:
		step := stepOf{e.Timeline, e.Step}
		if a.could[step] == nil {
			a.could[step] = map[int][]int{}
		}
		could, ok := a.could[step][in.Rank]
		if !ok {
			could = a.candidates(step, in.Rank)
		}
		could = slices.DeleteFunc(could, func(i int) bool { return a.computed[in.Rank][i].crcs[in.Chunk] != in.CRC })
		if a.could[step][in.Rank] = could; len(could) == 0 {
			w.fail("shard %d: step %d counts chunks of rank %d from different computations", k, e.Step, in.Rank)
		}
	}
}

// computation describes a gradient that a worker has pushed.
type computation struct {
	client int // the client that computed it; the rank, in a job without rounds
	step   uint64
	crcs   []uint32 // by chunk
}

// candidates returns the indices in a.computed[rank] of the gradients that may count in a step. These are the gradients
// computed for that step and, if late gradients count, for up to MaxLag steps before it.
func (a *audit) candidates(step stepOf, rank int) (which []int) {
	for i, x := range a.computed[rank] {
		client := a.rounds[step].Client(rank)
		if x.step <= step.step && step.step-x.step <= a.w.plan.Waits.MaxLag && (client < 0 || x.client == client) {
			which = append(which, i)
		}
	}
	return which
}

// acked checks that a push which is acknowledged as applied is in the model.
func (a *audit) acked(k int, l *shardLog, h *wire.Header) {
	w := a.w
	w.counts.Audited++
	w.counts.AckedApplied++
	if h.Step >= max(l.handedOverAt, a.rankStepIn(l.base, int(h.Chunk), int(h.Rank))) && l.ranks[input{int(h.Chunk), h.Step, int(h.Rank)}] == 0 {
		w.fail("shard %d acknowledged rank %d, step %d, chunk %d as applied, but it is not in the model", k, h.Rank, h.Step, h.Chunk)
	}
}

// flushed checks that all of a worker's pushes are in the model when its flush succeeds.
func (a *audit) flushed(x *worker) {
	led := x.session.Ledger()
	for _, o := range x.owed {
		a.w.counts.Flushed++
		for c := range a.w.layout.Chunks() {
			if o.step >= a.rankStepIn(led.Base, c, o.rank) && !a.inModel(led.Timeline, c, o) {
				a.w.fail("%s was told that rank %d, step %d is in the model, but chunk %d lacks it", x.name, o.rank, o.step, c)
			}
		}
	}
}

// inModel reports whether a chunk of a timeline's model includes the contribution o, either in its own step or as a
// late contribution to a later step.
func (a *audit) inModel(timeline uint64, chunk int, o rankStep) bool {
	for late := range a.w.plan.Waits.MaxLag + 1 {
		if a.counted[counted{timeline, input{chunk, o.step + late, o.rank}}] {
			return true
		}
	}
	return false
}

// params checks the parameters that a shard sends. Each version must always have the same values.
func (a *audit) params(k int, h *wire.Header) {
	w := a.w
	w.counts.Audited++
	// Check only training parameters. [audit.evaluated] checks those for evaluation, once a worker has all chunks.
	if h.Point != optim.Train || h.Role == role.Residual {
		return
	}
	key := published{h.Timeline, h.Chunk, h.Step}
	if was, ok := a.published[key]; ok && was != h.CRC {
		w.fail("shard %d published two versions %d of chunk %d", k, h.Step, h.Chunk)
	}
	a.published[key] = h.CRC
	if a.golden != nil {
		if want, ok := a.golden.params[published{0, h.Chunk, h.Step}]; !ok || want != h.CRC {
			w.fail("shard %d published a version %d of chunk %d that differs from the undisturbed run's", k, h.Step, h.Chunk)
		}
	}
}

// decision checks a decision before it is stored.
func (a *audit) decision(d *ledger.Decision) {
	w := a.w
	led := &w.auth.led
	if d.Kind == ledger.Begin {
		a.ends(led.Timeline)
		// The new timeline may start from a checkpoint of an older timeline, one that the job had abandoned as damaged.
		a.returnTo(d.CutTimeline)
	}
	a.clients.decided(led, d)
	a.follow(led, d)
	a.auditBudget(led, d)
	a.auditStudy(led, d)
	a.hasEverySite(d)
	a.lateClients(led, d)
	a.inherited(led, d)
	a.stopsWhenFull(led, d)
	a.skipsNoStep(led)
	switch d.Kind {
	case ledger.Close:
		var members []shard.Input
		for r, m := range d.Ranks {
			if m.Worker != "" {
				members = append(members, shard.Input{Rank: r, Member: m})
			}
		}
		a.closes[stepOf{led.Timeline, d.Step}], a.rounds[stepOf{led.Timeline, d.Step}] = members, led.Round
	case ledger.Checkpoint:
		id := ledger.CheckpointID{Timeline: d.Timeline, Step: d.Step}
		a.copies(d)
		a.timedCheckpoint(d)
		st, err := w.readCut(id)
		if err != nil {
			w.fail("the checkpoint at step %d is recorded but not on disk: %v", d.Step, err)
		} else if err := a.checkRows(id, st.tables); err != nil {
			w.fail("the checkpoint at step %d: %v", d.Step, err)
		} else if a.golden != nil {
			if diff := a.checkCheckpoint(id, st); diff != "" {
				w.fail("the checkpoint at step %d: %s", d.Step, diff)
			}
		}
	case ledger.Begin:
		base := ledger.CheckpointID{Timeline: d.CutTimeline, Step: d.Step}
		if a.fallsBack(d) {
			w.counts.FellBack++
			return
		}
		if base != led.Newest() && len(a.rotten) == 0 {
			w.fail("timeline %d goes back to step %d although the checkpoint at step %d is recorded", d.Timeline, d.Step, led.Newest().Step)
		}
		for i := len(led.Cuts) - 1; i >= 0 && led.Cuts[i] != base; i-- {
			if _, err := w.readCut(led.Cuts[i]); err == nil && !a.told && !a.rotten[led.Cuts[i]] { // Skipping a damaged checkpoint is allowed even if a copy is intact: that copy's server may have been down.
				w.fail("timeline %d goes back to step %d although the checkpoint at step %d is whole", d.Timeline, d.Step, led.Cuts[i].Step)
			}
		}
	}
}

// end checks the state after the job has ended: every checkpoint that should be kept must be readable, and the last one
// must be of the last step.
func (a *audit) end() {
	w := a.w
	led := &w.auth.led
	want := w.plan.Steps
	if at := w.plan.Study.StopAt; at > 0 && led.Finished && (led.Newest().Step != want || w.counts.Restored+w.counts.WentBack == 0) {
		// The job's hooks should end it after round StopAt. But if the store was lost or replaced by an older backup,
		// the coordinator may never call the hooks for that round, so the job may then run all its steps.
		want = at
	}
	if led.Stopped && !led.Finished {
		want = led.StopAt
	}
	if got := led.Newest().Step; got != want && len(a.rotten) == 0 { // Damage to the last checkpoint can send even a finished job back to an older one.
		w.fail("the job ended at step %d of %d", got, want)
	}
	for _, id := range slices.Concat(led.Cuts, led.Left) {
		st, err := w.readCut(id)
		switch {
		case a.rotten[id], slices.Contains(a.partial, id):
		case err != nil:
			w.fail("the checkpoint at step %d of timeline %d is lost: %v", id.Step, id.Timeline, err)
		case a.golden != nil:
			if diff := a.checkCheckpoint(id, st); diff != "" {
				w.fail("the checkpoint at step %d: %s", id.Step, diff)
			}
		}
	}
	a.skipsNoStep(led)
	a.twins()
	a.nodesTwin()
	w.auditFollowers()
}
