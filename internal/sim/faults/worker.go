package faults

import (
	"bytes"
	"errors"
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/internal/client"
	"tributary/internal/core/peers"
	"tributary/optim"
)

const (
	workerTick = 30 * time.Millisecond
	stateRetry = 200 * time.Millisecond // the delay before a rank's state is requested again
	evalRetry  = 20 * time.Millisecond  // the delay before a pending Session.Evaluate request is repeated
)

// workerNode is a worker's name and the processes that run under that name. It has several processes while an old one
// has not yet noticed that a new one replaced it.
type workerNode struct {
	w      *world
	id     int
	name   string
	starts int
	away   bool // While it is set, the processes compute nothing and are not restarted.
	procs  []*worker
	saved  *saved       // the simulated file from which a DiLoCo learner resumes after a restart
	stale  *staleWorker // a surviving worker of an earlier, deleted job that had the same name
}

func (n *workerNode) hear(m *wire.Message) {
	n.stale.receive(m)
	for _, x := range slices.Clone(n.procs) {
		x.hear(m, func(m *wire.Message) {
			x.receive(m, func(m *wire.Message) { x.do(x.session.Handle(m, x.clock())) })
		})
	}
}

// worker is one simulated worker process: a real session, and an application that stands in for the user's code.
type worker struct {
	proc
	node      *workerNode
	session   *client.Session
	view      view
	hang      hang
	app       *application // the training state of a DiLoCo learner; nil in other jobs
	step      *peers.Step  // in a decentralized job, the current step of the nodes that this worker serves
	doomed    bool         // A crash is scheduled. A process of worker 0 may crash earlier, in mid-push.
	receiving bool         // In a decentralized job, the worker's nodes await their neighbours' messages.
	mostHeard int          // the most messages that its nodes have needed from other workers in one round

	busy          bool                 // The application is computing, or waiting for the states of its ranks.
	gaveUp        bool                 // The training for todo has failed, and is not tried again.
	todo          client.Work          // the step, parameters and ranks that the application is computing
	begun         begun                // the job's recovery generation and rank assignment when todo was taken
	lacks         []int                // the newly assigned ranks whose application state has not arrived yet
	heads         map[int][]byte       // the heads of those states whose bodies are missing
	stateRequests map[int]stateRequest // by rank
	beside        []float32            // the optimizer state tensor that workers read together with the parameters
	states        map[int][]byte       // the application's state of each rank before its next step
	owed          []rankStep           // the pushes that are not yet known to be applied or lost

	optimizer optimizer                   // in a job whose workers compute the update
	reading   reading                     // the worker's lookups of rows, in a job with embedding tables
	begunWith map[int]client.Contribution // by rank, the gradients of which pushPrefixes has pushed a first part
}

// begun holds the job's timeline (recovery generation), view (rank assignment) and attempt at a round when the worker
// took its work.
type begun struct{ timeline, view, try uint64 }

// start starts a new process of the worker. A paused process may still hold the worker's name, so half of the new
// processes set [client.SessionConfig.Replace] to take the name over.
func (n *workerNode) start() {
	w := n.w
	n.starts++
	x := &worker{proc: w.newProc(n.name), node: n, states: map[int][]byte{}}
	x.view = view{w, map[*float32][]byte{}}
	x.session = n.newSession(x.view.place)
	x.register()
	n.procs = append(n.procs, x)
	w.log(n.name, "starts", uint64(n.starts))
	x.tick()
	x.beat()
}

func (x *worker) end() {
	x.die()
	x.node.procs = slices.DeleteFunc(x.node.procs, func(y *worker) bool { return y == x })
}

func (x *worker) crash() {
	x.w.counts.WorkerCrashes++
	x.w.log(x.name, "crashes")
	x.end()
}

// leave makes the worker leave the job gracefully and exit.
func (x *worker) leave() {
	x.w.counts.Leaves++
	x.w.log(x.name, "leaves")
	x.sendAll(x.session.Leave())
	x.end()
}

func (x *worker) tick() {
	x.timeStep()
	x.do(x.session.Tick(x.clock()))
	x.after(workerTick, x.tick)
}

// beat simulates the goroutine that sends the worker's heartbeats, whatever its other goroutines are doing.
func (x *worker) beat() {
	if !x.up {
		return
	}
	if h, ok := x.session.Beat(); ok && x.w.now >= x.paused {
		x.toCoord(&h, nil)
	}
	x.w.after(x.session.BeatEvery(), x.beat)
}

// flush asks the session whether all of the worker's pushes have been applied. If so, the audit checks that claim.
func (x *worker) flush() {
	ok, err := x.session.Flushed()
	if !ok {
		return
	}
	if err == nil {
		x.w.audit.flushed(x)
	} else {
		x.w.counts.NotFlushed++
	}
	x.owed = x.owed[:0]
}

// do sends outs, the messages that a call of the session returned. It then handles the session's error, if any, and
// lets the application continue. As an injected fault, the process may crash after sending only some of the messages.
func (x *worker) do(outs []client.Out) {
	w := x.w
	doomed := x.doomed && x.node.id == 0 && len(outs) > 1 && slices.ContainsFunc(outs, func(o client.Out) bool { return o.H.Kind == wire.Push }) && w.chance(0.7)
	if doomed || len(outs) > 1 && w.plan.Faults.WorkerCrash > 0 && w.bad(0.002) {
		x.sendAll(outs[:w.intn(len(outs))])
		x.crash()
		w.after(w.between(50*time.Millisecond, 4*time.Second), x.node.restart)
		return
	}
	x.sendAll(outs)
	x.flush()
	switch err := x.session.Err(); {
	case err == nil, errors.Is(err, client.ErrDone), errors.Is(err, client.ErrStopped), errors.Is(err, client.ErrHalted) && (w.mayHalt() || w.plan.Tables.Memory > 0):
	case errors.Is(err, wire.ErrForbidden) && x.node == w.study.banned:
		x.node.away = true
		x.leave()
		return
	case x.hang.timedOut:
		return
	case errors.Is(err, client.ErrReplaced):
		w.log(x.name, "was replaced")
		x.end()
		w.after(w.between(time.Second, 3*time.Second), x.node.restart)
		return
	default:
		w.fail("%s: %v", x.name, err)
		return
	}
	x.work()
}

// restart starts a process unless one is alive.
func (n *workerNode) restart() {
	if len(n.procs) == 0 && !n.away {
		n.start()
	}
}

func (x *worker) sendAll(outs []client.Out) {
	bytes := 0
	for i := range outs {
		bytes += len(outs[i].Tail)
	}
	x.takesTime(bytes)
	for i := range outs {
		x.w.audit.sentMasked(&outs[i])
		if o := &outs[i]; o.Peer != "" {
			x.toPeer(o)
		} else if o.Shard < 0 {
			x.toCoord(&o.H, o.Tail)
		} else {
			x.w.audit.sent(o)
			x.toShard(o.Shard, &o.H, x.laid(o))
		}
	}
}

// work advances the application. If the application is idle and the session has a step ready, work starts that step,
// beginning with fetching the state of each rank that has moved here from another worker.
func (x *worker) work() {
	if x.receiving {
		x.receiveRound()
	}
	if x.reading.pending {
		x.receiveRows()
	}
	if x.busy || x.node.away && !x.doomed {
		return
	}
	if l := x.session.Learner(); l != nil {
		x.learn(l)
		return
	}
	x.session.Rewound() // A rollback needs no action: the worker's only state is per rank, and fetch reloads it.
	todo, ok := x.session.Take(x.clock())
	if !ok {
		return
	}
	x.hang.timer.Took(&todo, x.clock())
	x.busy, x.todo, x.lacks = true, todo, nil
	x.begun = begun{x.session.Ledger().Timeline, x.session.Ledger().View, tryOf(x.session.Ledger().Round)}
	x.look(todo.Params)
	x.look(todo.Prev)
	x.w.audit.taken(x, &todo)
	if x.w.audit.ownClient(x, &todo); todo.Evaluate {
		x.after(x.w.between(time.Millisecond, 60*time.Millisecond), x.answer)
		return
	}
	x.scribble()
	if x.w.plan.RankState && todo.Step > 0 {
		x.lacks, x.heads = slices.Clone(todo.Gained), map[int][]byte{}
	}
	x.fetch()
}

// fetch requests the application state of each rank in x.lacks, and continues the step once all states have arrived.
func (x *worker) fetch() {
	step := x.todo.Step
	for _, r := range slices.Clone(x.lacks) {
		state, ok, err := x.loadedState(r, step)
		if !ok {
			continue
		}
		if err != nil && (!x.w.plan.Skips() || x.w.plan.Clients > 0) {
			// The rank has moved to another worker meanwhile. The next Take has the new assignment.
			x.busy = false
			return
		}
		x.w.audit.stateLoaded(x, r, state, err) // The state is empty if no committed step has included the rank.
		x.states[r] = state
		x.lacks = slices.DeleteFunc(x.lacks, func(y int) bool { return y == r })
	}
	if len(x.lacks) == 0 {
		x.evaluate()
		return
	}
	x.after(stateRetry, x.fetch)
}

// evaluate fetches and audits the parameters that a real worker would use for evaluation ([optim.Eval]), once every
// EvalEvery versions. In any case it then continues the step by calling x.besides.
func (x *worker) evaluate() {
	every, v := x.w.plan.EvalEvery, x.todo.Version
	if every > 0 && x.todo.First && v > 0 && v%every == 0 {
		if x.session.Err() != nil { // The job has ended meanwhile, or the worker was replaced.
			x.busy = false
			return
		}
		params, ok, err := x.session.Evaluated(v)
		if !ok {
			x.sendAll(x.session.Evaluate(optim.Eval, v, x.clock()))
			x.after(evalRetry, x.evaluate)
			return
		}
		x.w.audit.evaluated(x, v, params, err)
	}
	x.besides()
}

// besides fetches the optimizer state tensor that workers need together with the parameters, if the update rule has
// one, and then starts the computation. If the shards no longer hold the tensor, the job was rolled back or the ranks
// were reassigned. The worker then drops its work, and the next Take returns the current assignment.
func (x *worker) besides() {
	if x.w.pipe.Rule.Spec().Beside != "" {
		if x.session.Err() != nil { // The job has ended meanwhile, or the worker was replaced.
			x.busy = false
			return
		}
		beside, ok, err := x.session.Evaluated(x.todo.Version)
		if !ok {
			x.sendAll(x.session.Evaluate(optim.Beside, x.todo.Version, x.clock()))
			x.after(evalRetry, x.besides)
			return
		}
		if err != nil {
			x.busy = false
			return
		}
		x.beside = beside
	}
	if x.w.pipe.Network != nil {
		x.beginStep()
		return
	}
	if x.w.plan.hasTables() {
		x.lookUp()
		return
	}
	if x.w.plan.Rule == optim.External {
		x.catchUp()
		return
	}
	x.computeLater()
}

func (x *worker) computeLater() {
	if x.lapse() {
		return
	}
	x.after(x.w.between(time.Millisecond, 60*time.Millisecond), x.orHang(x.pushPrefixes))
}

func (x *worker) compute() {
	p, todo := &x.w.plan, &x.todo
	x.look(todo.Params)
	x.look(todo.Prev)
	for _, r := range todo.Ranks {
		if !x.up {
			return
		}
		state := x.states[r]
		if todo.Step == 0 {
			state = nil
		}
		c, begun := x.begunWith[r]
		if !begun {
			c = x.prepare(r, state)
		}
		outs, err := x.session.Push(x.w.plan.withBody(c), x.clock())
		if err != nil && !errors.Is(err, client.ErrNotMine) {
			x.w.fail("%s: %v", x.name, err)
			return
		}
		if err == nil && x.reading.abandoned {
			x.w.fail("%s may push rank %d, step %d although its lookup failed", x.name, r, c.Step)
		}
		if err == nil {
			x.states[r] = c.State
			x.w.audit.pushed(x, &c)
			x.owed = append(x.owed, rankStep{r, c.Step})
			if bytes.Equal(state, c.State) && p.RankState && !p.statesLast() {
				x.w.fail("%s: the state of rank %d did not change", x.name, r)
			}
		}
		x.busy = r != todo.Ranks[len(todo.Ranks)-1]
		x.notePush(r)
		x.do(outs)
	}
}
