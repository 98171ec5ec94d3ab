package faults

import (
	"fmt"
	"strings"
	"time"

	"tributary/comm/wire"
	"tributary/internal/base/rng"
	"tributary/internal/client"
	"tributary/internal/core/aggregate"
	"tributary/internal/core/round"
	"tributary/job"
	"tributary/layout"
	"tributary/optim"
)

// Shared is a flag bit of a seed. If it is set, all processes of the schedule run on one host and share memory. Half of
// the seeds without the bit also get such a schedule.
const Shared = 1 << 62

// Stuck is a flag bit of a seed. If it is set, connections often stall while a worker receives parameters.
const Stuck = 1 << 61

// Plan is one schedule: a small job and its faults. It is a pure function of the seed.
type Plan struct {
	Seed      uint64
	Servers   int
	Shards    int
	Workers   int // the number of workers that the job waits for
	Late      int // the number of additional workers that join while it runs
	Ranks     int
	Bundle    int   // the ranks per bundle; 0 in a job without bundles
	Parts     int   // the parts per bundle; 0 in a job without parts
	BFloat16  []int // the indexes of the bfloat16 tensors, under the encoding native
	Rounded   bool  // The aggregates of these tensors are rounded.
	Steps     uint64
	CutEvery  uint64
	Phases    uint64           // protocol steps per update (2 for SAM); Steps and CutEvery count protocol steps
	Push      job.EncodingName // the encoding of contributions
	Pull      job.EncodingName // the encoding of parameters
	Sparse    bool             // Contributions are row-sparse.
	EvalEvery uint64           // steps between two reads of the parameters for evaluation; 0 means never
	Keep      int              // the number of checkpoints that are kept on disk
	Chunk     int
	Tensors   []layout.Tensor
	Rule      string
	Hyper     map[string]any
	LR        float64
	Aggregate aggregate.Config
	Closing   round.Closing
	Staleness int
	Pinned    bool
	Broadcast bool
	RankState bool
	Piece     int     // If it is not 0, values above this many bytes travel in pieces of that length.
	StateHead int     // If it is not 0, the bytes of a rank's state from this offset on are its body.
	Recompute bool    // Workers can recompute a bitwise identical gradient.
	Nulls     float64 // chance that a contribution is an explicit null
	Window    int
	OnLoss    job.OnLoss
	Clients   int               // the number of federated clients to sample from; 0: every rank is in every step
	Waits     job.Closing       // the straggler policy
	Invite    float64           // the number of clients that a round invites for each one that it needs
	Tickets   int               // the most ranks that may push at a time in a round; 0 means all
	Near      bool              // All processes are on one host, and read tensors in shared memory.
	First     bool              // The job begins from a checkpoint instead of parameters generated from its seed.
	Stop      time.Duration     // when an operator asks the job to stop; 0 means never
	Resume    bool              // The operator resumes the job once it has stopped.
	Old       bool              // The job begins with a history of 100,000 decisions.
	DiLoCo    job.DiLoCo        // if set, the job trains with DiLoCo
	Nodes     job.Decentralized // if set, ranks are the nodes of a decentralized job
	Stride    uint64            // in a decentralized job, the rounds of peer exchange in one step
	Prefixes  bool              // workers push a gradient's first chunks before computing the rest, if the job can
	Privacy   job.Privacy       // if set, the job uses differential privacy
	Sampled   int               // the expected number of clients in a round of a private job
	NoTickets bool              // in rounds with a deadline, Tickets stays 0, so all clients may push at once
	Faults    Faults
	Moves     Moves
	Memory    Memory
	Backups   Backups
	Tables    Tables
	Operator  Operator
	Study     Study
	Followers Followers

	AllSites     bool // the job needs all of its registered clients
	MinAvailable int  // if not 0, each worker registers as one federated client, and a round needs this many
	Secure       bool // The clients mask their updates for a secure sum.

	Overrides bool // Pushes change the weight decay and the momentum, if the rule accepts that.
	LoopCode  bool // The job counts updates by tensor, and pushes have unused tensors and bounds.

	timed      timedCheckpoints
	third      thirdCopy
	Clipped    float64 // the share of steps whose gradient is clipped; 0 in a job without clipping
	noPreviews bool    // It is set for the reference.

	onLAN bool // whether workers may have a window for each server
}

// Faults holds the frequency of each kind of fault. A mean time is the mean interval between two such faults on one
// node; 0 means never.
type Faults struct {
	Loss, Repeat, Slow float64
	Stale              float64 // chance that a message arrives again much later
	MinDelay, MaxDelay time.Duration
	Partition, Pause   time.Duration // mean time
	Silence            time.Duration // mean time: a broker keeps its connections open and delivers nothing
	WorkerCrash        time.Duration // mean time; if set, workers also crash in the middle of a push
	Leave, Replace     time.Duration // mean time
	ServerCrash        time.Duration // mean time
	CutCrash           float64       // chance of a server crash when a checkpoint is recorded; half that per file write
	Depose             float64       // chance that a server's old process keeps running after its restart
	CoordRestart       time.Duration // mean time
	AuthFail           float64       // chance that a compare-and-set times out, whether it succeeds, fails or succeeds later
	Full               time.Duration // mean time between two periods in which the store refuses writes
	StoreLost          time.Duration // when the store is lost; 0: never
	ShardsLag          time.Duration // how much later decisions reach shards than workers
	Resubmitted        time.Duration // how long a deleted job of the same name ran; its workers live on. 0: no such job
	Backup             time.Duration // when a backup of the store is taken, which replaces the store later; 0: never
	Deaf               float64       // chance that a decision does not reach a process
	Detour             float64       // chance that a worker reaches a server only through the broker
	Rot                float64       // chance that a server finds its part of the latest checkpoint damaged
	Away               time.Duration // mean time between two outages of a disk; if set, restarts may also mount it late
	Disk               time.Duration // the longest time to write a file; reporting the write may take as long again
	Link               int           // bytes per second that a worker can send; 0: unlimited
	Hang               float64       // chance that an application hangs in a step, and returns late
	Skew               bool          // clocks differ
	Until              time.Duration // the time at which all faults end

	Unfit time.Duration // when the disk or the link of one server begins to hang or fail; 0: never
}

const maxShards = 8

// Exact reports whether the job's results are independent of timing and faults, and so must equal a fault-free run's.
func (p *Plan) Exact() bool {
	return !p.isPrivate() && p.MinAvailable == 0 && !p.Skips() && p.Recompute && !(job.Encoding{Push: p.Push}).Feedback() && (p.Staleness <= 0 || p.Pinned)
}

// Skips reports whether a step may commit without the gradient of a rank that was asked for one.
func (p *Plan) Skips() bool {
	return p.OnLoss == job.Shrink || p.Waits.Impatient() || p.Invite > 1
}

// dice draws the random numbers of a plan.
type dice struct {
	key rng.Key
	n   uint64
}

func (d *dice) pick(lo, hi int) int { d.n++; return lo + d.key.IntN(d.n, hi-lo+1) }

func (d *dice) chance(p float64) bool { d.n++; return d.key.Float64(d.n) < p }

func (d *dice) seconds(lo, hi int) time.Duration { return time.Duration(d.pick(lo, hi)) * time.Second }

// drawBasicJob draws the sizes, the rules and the faults that every plan has.
func drawBasicJob(seed uint64) Plan {
	d := &dice{key: rng.New(seed, "faults")}
	p := Plan{
		Seed: seed, Servers: d.pick(1, 3), Shards: d.pick(1, maxShards-1), Workers: d.pick(1, 4), Ranks: d.pick(1, 5),
		Steps: uint64(d.pick(5, 20)), CutEvery: uint64(d.pick(0, 5)), Keep: d.pick(1, 3), Chunk: []int{8, 16, 32}[d.pick(0, 2)],
		Window: d.pick(1, 4), Broadcast: d.chance(0.5), RankState: d.chance(0.4), OnLoss: job.Reassign, Recompute: true,
	}
	p.Workers = min(p.Workers, p.Ranks)
	if d.chance(0.4) {
		p.Late = d.pick(1, 2)
	}
	if d.chance(0.3) {
		p.Nulls = 0.2
	}
	p.Tensors = []layout.Tensor{
		{Name: "w", Shape: []int{d.pick(3, 9), d.pick(3, 9)}, Init: layout.Init{Kind: layout.Uniform, Scale: 0.5}},
		{Name: "b", Shape: []int{d.pick(1, 12)}, NoDecay: true, Init: layout.Init{Kind: layout.Normal, Scale: 0.1}},
		{Name: "stat", Shape: []int{3}, Buffer: true, Init: layout.Init{Kind: layout.Constant, Scale: 1}},
		{Name: "out", Shape: []int{d.pick(2, 5), d.pick(2, 8)}, Init: layout.Init{Kind: layout.Uniform, Scale: 0.3}},
	}
	p.First = rng.New(seed, "first").Float64(0) < 0.3
	p.Phases = 1
	p.drawRule(d)
	if p.Rule == twoRoles && rng.New(seed, "beside").Float64(0) < 0.5 { // SCAFFOLD tests workers that read a state tensor together with the parameters.
		p.Rule, p.Staleness, p.Pinned = "scaffold", 0, false
	}
	p.drawAggregation()
	p.Steps, p.CutEvery = p.Steps*p.Phases, p.CutEvery*p.Phases
	p.drawFaults(d)
	return p
}

// drawEncodings chooses the encodings of gradients and parameters. Asynchronous plans keep float32, because their
// results must not depend on the order of the updates.
func (p *Plan) drawEncodings(d *dice) {
	p.Push, p.Pull = job.F32, job.F32
	if p.Closing.Who == round.Each {
		return
	}
	if d.chance(0.3) {
		p.Pull = []job.EncodingName{job.BF16, job.F16}[d.pick(0, 1)]
	}
	if p.Pull == job.F16 && p.Aggregate.Rule == "igb" { // It divides by the losses, so parameters can leave the range of f16.
		p.Pull = job.BF16
	}
	if p.Sparse || !d.chance(0.7) {
		return
	}
	p.Push = []job.EncodingName{job.BF16, job.F16, job.Int8}[d.pick(0, 2)]
	if p.Push == job.F16 && p.Aggregate.Rule == "igb" { // The gradients grow with the parameters.
		p.Push = job.BF16
	}
	if p.Closing.Who == round.Decided && (p.Rule == "sgd" || p.Rule == "adamw" || p.Rule == "lamb" || p.Rule == "schedule_free_sgd") {
		p.Push = []job.EncodingName{job.TopK, job.Sign}[d.pick(0, 1)]
	}
}

// drawRule chooses a commit mode, and an update rule that supports it.
func (p *Plan) drawRule(d *dice) {
	elementwise := func() {
		switch d.pick(0, 7) {
		case 0:
			p.Rule, p.LR, p.Hyper = "sgd", 0.05, map[string]any{"momentum": 0.9, "nesterov": true}
		case 1:
			p.Rule, p.LR = "adamw", 0.01
			d.chance(0.5)
		case 2: // row-sparse contributions
			p.Rule, p.LR, p.Sparse = "adagrad", 0.05, true
		case 3: // some steps also push a Hessian estimate
			p.Rule, p.LR, p.Hyper = "sophia_g", 0.01, map[string]any{"hessian_interval": 3}
		case 4: // gradients at the current and the previous parameters, without cross-shard reductions
			p.Rule, p.LR, p.Hyper = "spider", 0.05, map[string]any{"period": 4, "normalized": false}
		case 5: // evaluation uses other parameters than training does
			p.Rule, p.LR, p.EvalEvery = "schedule_free_sgd", 0.05, uint64(d.pick(1, 3))
		case 6: // two pushes per update, without cross-shard reductions
			p.Rule, p.LR, p.Phases, p.Hyper = "sam", 0.05, 2, map[string]any{"normalize": false, "base_hyper": map[string]any{"momentum": 0.9}}
			p.Steps = (p.Steps + 1) / 2 // Each update takes two steps, so halve the number of updates.
		default:
			p.Rule, p.LR = twoRoles, 0.05
		}
	}
	switch r := d.pick(0, 9); {
	case r < 4:
		elementwise()
	case r < 6:
		p.Closing, p.Rule, p.LR = round.Closing{Sums: true}, allSums, 0.02
		if d.chance(0.4) {
			p.Closing.Who = round.Decided
		}
		switch d.pick(0, 5) {
		case 0:
			p.Rule, p.LR = "lamb", 0.01
		case 1, 3: // two pushes per update
			p.Rule, p.LR, p.Phases, p.Hyper = "sam", 0.05, 2, map[string]any{"base_hyper": map[string]any{"momentum": 0.9}}
		case 2: // gradients at the current and the previous parameters
			p.Rule, p.LR = "oasis", 0.01
		}
	case r < 8:
		p.Closing = round.Closing{Who: round.Decided}
		elementwise()
	default:
		// The order of updates changes the result of an asynchronous run unless no sum is rounded. None is rounded
		// here: the parameters start at 0, the gradients are small multiples of 2⁻⁸, and the learning rate is 2⁻⁶.
		p.Closing, p.Staleness, p.Rule, p.LR = round.Closing{Who: round.Each}, -1, "sgd", 0x1p-6
		for i := range p.Tensors {
			p.Tensors[i].Init = layout.Init{}
		}
	}
	if p.Closing.Who != round.Each && p.Rule != "sam" && p.Rule != "oasis" && p.Rule != "spider" && d.chance(0.35) {
		p.Staleness = d.pick(1, 2)
		// Unpinned staleness implies commit by decision, so always pin it in other modes, and in plans with reductions.
		p.Pinned = d.chance(0.8) || p.Closing.Who != round.Decided || p.Closing.Sums
	}
	switch r := d.pick(0, 9); {
	case r < 2:
		p.OnLoss = job.Wait
	case p.Closing.Who == round.Decided && r < 4:
		p.OnLoss = job.Shrink
	case p.Closing.Who == round.Decided && r < 6:
		p.Recompute = false
	}
}

func (p *Plan) drawFaults(d *dice) {
	f := &p.Faults
	f.MinDelay, f.MaxDelay = 100*time.Microsecond, time.Duration(d.pick(1, 20))*time.Millisecond
	f.Loss, f.Repeat, f.Slow = 0.01*float64(d.pick(0, 12)), 0.01*float64(d.pick(0, 12)), 0.01*float64(d.pick(0, 4))
	if d.chance(0.5) {
		f.Stale = 0.02 * float64(d.pick(1, 4))
	}
	f.Until = d.seconds(5, 30)
	f.Disk = time.Duration(d.pick(0, 500)) * time.Millisecond
	f.Skew = d.chance(0.7)
	sometimes := func(p float64, mean *time.Duration, lo, hi int) {
		if t := d.seconds(lo, hi); d.chance(p) {
			*mean = t
		}
	}
	sometimes(0.6, &f.WorkerCrash, 1, 8)
	sometimes(0.3, &f.Leave, 2, 10)
	sometimes(0.2, &f.Replace, 2, 10)
	sometimes(0.3, &f.Partition, 2, 10)
	sometimes(0.3, &f.Pause, 2, 10)
	sometimes(0.5, &f.ServerCrash, 1, 10)
	sometimes(0.25, &f.CoordRestart, 1, 8)
	if f.ServerCrash > 0 && d.chance(0.6) {
		f.CutCrash = 0.3
	}
	if d.chance(0.3) {
		f.Depose = 0.5
	}
	if d.chance(0.4) {
		f.AuthFail = 0.2
	}
	if d.chance(0.3) {
		f.Rot = 0.5
	}
	if d.chance(0.15) {
		p.Stop, p.Resume = d.seconds(1, 8), d.chance(0.5)
	}
	if d.chance(0.2) {
		f.Link = []int{300, 1000, 5000}[d.pick(0, 2)] // a push takes up to a few seconds
	}
	p.NoTickets = d.chance(0.6) && d.pick(0, 2) == 2
	sometimes(0.25, &f.Away, 3, 10)
	p.Near = d.chance(0.5) || p.Seed&Shared != 0
	if p.Seed&Shared != 0 { // Pause often, so that workers wake to find newer parameters in the shared memory.
		f.Pause = time.Second
	}
}

// drawStore chooses the faults of the coordination store, of the delivery of decisions, and of the connections to the
// broker.
func (p *Plan) drawStore(d *dice) {
	f := &p.Faults
	p.Old = d.chance(0.3)
	if d.chance(0.5) {
		f.Deaf = 0.5
	}
	if d.chance(0.3) {
		f.Detour = 0.4
	}
	if d.chance(0.2) {
		f.Full = d.seconds(2, 8)
	}
	if d.chance(0.15) {
		f.StoreLost = d.seconds(1, 12)
	} else if d.chance(0.15) {
		f.Backup = d.seconds(1, 6)
	}
}

// Calm returns the plan of the undisturbed run: the same job without faults, on one server with one shard and one
// worker, and with a checkpoint after every update. If the plan is [Plan.Exact], its results must equal this run's.
func (p Plan) Calm() Plan {
	p.Servers, p.Shards, p.Workers, p.Late, p.CutEvery, p.Keep, p.Stop = 1, 1, 1, 0, p.Phases, 1000, 0
	p.Resume, p.Old, p.Moves, p.Memory, p.Backups, p.Followers = false, false, Moves{}, Memory{}, Backups{}, Followers{}
	p.Broadcast, p.Near, p.Tickets, p.Tables.Memory, p.Operator = false, false, 0, 0, Operator{}
	p.timed = timedCheckpoints{}
	p.third = thirdCopy{}
	p.Piece, p.StateHead = 0, 0
	p.noPreviews = true
	p.Faults = Faults{MinDelay: time.Millisecond, MaxDelay: time.Millisecond}
	return p
}

// String describes the schedule in one line.
func (p Plan) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s, %v, staleness %d", p.Rule, p.Closing, p.Staleness)
	add := func(on bool, text string, args ...any) {
		if on {
			fmt.Fprintf(&b, ", "+text, args...)
		}
	}
	add(p.Aggregate.Rule != "", "%s", p.Aggregate.Rule)
	add(p.Aggregate.Clip > 0, "clipped before")
	add(p.DiLoCo.Fragments > 0, "%d fragments", p.DiLoCo.Fragments)
	add(p.Stride > 0, "%s on %s, %d rounds in a step", p.Nodes.Rule, p.Nodes.Topology, p.Stride)
	add(p.isPrivate(), "privacy %+v with %d clients expected", p.Privacy, p.Sampled)
	add(p.timed != timedCheckpoints{}, "checkpoints after %v and extra after %v if possible", p.timed.after, p.timed.extra)
	add(p.third.on, "third copies")
	add(p.third.step > 0, "a power cut of two servers after step %d", p.third.step)
	add(p.Bundle > 0, "bundles of %d", p.Bundle)
	add(p.Parts > 0, "summed in %d parts", p.Parts)
	add(p.BFloat16 != nil, "the tensors %v in bfloat16", p.BFloat16)
	add(p.Rounded, "rounded aggregates")
	add(p.Secure, "secure sum")
	add(p.Pinned, "pinned")
	add(p.Push != job.F32, "pushed in %s", p.Push)
	add(p.Pull != job.F32, "handed out in %s", p.Pull)
	add(p.Sparse, "sparse")
	add(p.hasTables(), "tables %+v", p.Tables)
	add(p.EvalEvery > 0, "evaluated every %d", p.EvalEvery)
	add(true, "%d steps, cut every %d, keep %d, %d servers, %d shards, %d+%d workers, %d ranks, on_loss %s", p.Steps, p.CutEvery, p.Keep,
		p.Servers, p.Shards, p.Workers, p.Late, p.Ranks, p.OnLoss)
	add(p.AllSites, "needs all sites")
	add(p.MinAvailable > 0, "registered clients, at least %d", p.MinAvailable)
	add(p.Clients > 0, "rounds of %d clients, %v for each that counts", p.Clients, p.Invite)
	add(p.Tickets > 0, "%d push at a time", p.Tickets)
	add(p.Waits.Impatient(), "quorum %d, grace %v, deadline %v, spread %v, late: %s", p.Waits.Quorum, time.Duration(p.Waits.Grace), time.Duration(p.Waits.Deadline), p.Waits.Spread, p.Waits.Late)
	add(p.RankState, "rank states")
	add(p.Piece > 0, "pieces of %d bytes", p.Piece)
	add(p.StateHead > 0, "heads of %d bytes", p.StateHead)
	add(!p.Recompute, "no recomputing")
	add(p.Nulls > 0, "nulls")
	add(p.Study != Study{}, "study %+v", p.Study)
	add(p.Followers.Count > 0, "followers %+v", p.Followers)
	add(p.Broadcast, "broadcast")
	add(p.Near, "on one host")
	add(p.Prefixes, "prefixes")
	add(p.Overrides, "overrides")
	add(p.LoopCode, "loop code")
	add(p.Clipped > 0, "clips %.2f of its steps", p.Clipped)
	add(p.First, "first parameters given")
	add(p.Stop > 0, "stop after %v", p.Stop)
	add(p.Resume, "resume")
	add(p.Operator.Commands > 0, "operator %+v", p.Operator)
	add(p.Old, "behind 100,000 decisions")
	f := &p.Faults
	add(true, "loss %.2f, repeat %.2f, slow %.2f, stale %.2f", f.Loss, f.Repeat, f.Slow, f.Stale)
	for _, x := range []struct {
		name string
		mean time.Duration
	}{{"partition", f.Partition}, {"pause", f.Pause}, {"worker crash", f.WorkerCrash}, {"leave", f.Leave}, {"replace", f.Replace},
		{"server crash", f.ServerCrash}, {"coordinator restart", f.CoordRestart}} {
		add(x.mean > 0, "%s %v", x.name, x.mean)
	}
	add(f.Silence > 0, "silent broker %v", f.Silence)
	add(f.Hang > 0, "applications hang")
	add(f.CutCrash > 0, "crash at cuts")
	add(f.Depose > 0 && f.ServerCrash > 0, "depose")
	add(f.Link > 0, "%d bytes per second", f.Link)
	add(f.AuthFail > 0, "failing authority")
	add(f.Full > 0, "store full %v", f.Full)
	add(f.StoreLost > 0, "store lost at %v", f.StoreLost)
	add(f.Resubmitted > 0, "submitted again after %v", f.Resubmitted)
	add(f.Backup > 0, "store goes back to %v", f.Backup)
	add(f.Deaf > 0, "decisions lost %.2f", f.Deaf)
	add(f.Detour > 0, "through the broker %.2f", f.Detour)
	add(f.Rot > 0 && f.ServerCrash > 0, "rot")
	add(f.Away > 0, "disk away %v", f.Away)
	add(p.Faults.Unfit > 0, "an unfit server after %v", p.Faults.Unfit)
	add(p.Memory != Memory{}, "memory %+v", p.Memory)
	add(p.Moves != Moves{}, "servers %+v", p.Moves)
	add(p.hasBackups(), "backups %+v", p.Backups)
	return b.String()
}

// contribution computes a fake gradient for one rank, and the rank's next state, which hashes the rank's whole history.
// The gradient depends only on the rank's client, the step, the parameters and the rank's state, so recomputing it
// gives a bitwise identical result. In a plan without Recompute it also depends on a fresh random number, so no two
// computations agree.
func (p *Plan) contribution(w *world, job *client.Work, rank int, state []byte) client.Contribution {
	who := job.Client(rank)
	c := client.Contribution{Rank: rank, Step: job.Step, Version: job.Version, Examples: float64(1 + who%3)}
	k := rng.New(p.Seed, "gradient").With(uint64(who)).With(job.Step).WithString(string(state))
	if p.RankState {
		past := k
		if p.Closing.Who != round.Each {
			past = past.With(uint64(wire.Checksum(wire.Bytes32(job.Params))))
		}
		c.State = fmt.Appendf(nil, "rank %d step %d: %016x", who, job.Step+1, past.Uint64(0))
		if p.statesLast() {
			c.State = fmt.Appendf(nil, "rank %d rollout %d", who, job.Step/3)
		}
	}
	if !p.Recompute {
		k = k.With(uint64(w.intn(1 << 30)))
	}
	c.Loss = k.WithString("loss").Float64(0)
	if k.WithString("null").Float64(0) < p.Nulls && p.mayBeNull(job.Step) && !p.repeatsFailedRounds() {
		c.Null, c.Examples, c.Loss = true, 0, 0
		return c
	}
	c.Overrides = w.overrides(rank, job.Step)
	for _, role := range job.Roles {
		x := p.tensor(k.WithString(role.String()), job.Params)
		if role == optim.Grad {
			p.addSpike(job.Step, x)
			p.roundMost(k, x)
			c.Grad = x
			continue
		}
		if c.Extra == nil {
			c.Extra = map[optim.Role][]float32{}
		}
		if c.Extra[role] = x; role == optim.GradPrev { // Make the result depend on the previous parameters.
			for i := range x {
				x[i] += float32(0.125 * job.Prev[i])
			}
		}
	}
	w.addLoopCode(&c)
	if p.Sparse {
		c.Runs = []layout.Range{}
		for lo := k.IntN(1<<40, 4); lo < len(c.Grad); {
			hi := min(len(c.Grad), lo+1+k.IntN(1<<41+uint64(lo), 6))
			c.Runs = append(c.Runs, layout.Range{Lo: lo, Hi: hi})
			lo = hi + 1 + k.IntN(1<<42+uint64(lo), 12)
		}
	}
	return c
}

// statesLast reports whether a rank's state stays the same for several steps, like a rollout in reinforcement learning.
func (p *Plan) statesLast() bool { return p.Seed%2 == 0 && p.Clients == 0 }

func (p *Plan) tensor(k rng.Key, params []float32) []float32 {
	g := make([]float32, len(params))
	for i := range g {
		u := k.Uint64(uint64(i))
		if p.Closing.Who == round.Each {
			g[i] = float32(int(u%17)-8) * 0x1p-8
			continue
		}
		g[i] = float32(float32(u>>40)*0x1p-24) - 0.5 + float32(0.1*params[i])
	}
	return g
}
