package faults

import (
	"errors"
	"math"
	"slices"
	"time"

	"tributary/fedopt"
	"tributary/internal/base/rng"
	"tributary/internal/client"
	"tributary/internal/core/aggregate"
	"tributary/internal/core/round"
	"tributary/job"
)

// Nodes is a flag bit of a seed that selects a decentralized job. Every sixteenth seed that has no flag bit
// also gets such a job.
const Nodes = 1 << 57

// drawNodes gives the plan a decentralized job, if its seed selects one (see [Nodes]). The faults stay.
func (p *Plan) drawNodes(d *dice) {
	if p.Seed&Nodes == 0 && (p.Seed >= Nodes || p.Seed%16 != 3) {
		return
	}
	rule := fedopt.NetworkRules[d.pick(0, len(fedopt.NetworkRules)-1)]
	topology := fedopt.Topologies[d.pick(0, len(fedopt.Topologies)-1)]
	if p.Ranks = d.pick(2, 6); topology == "torus" {
		p.Ranks = 2 * d.pick(2, 3)
	}
	if (topology == "exponential" || topology == "one_peer") && rule.Falls() {
		topology = "ring"
	}
	p.Nodes = job.Decentralized{Rule: rule.Name, Topology: topology, Nodes: p.Ranks, Edges: 0.6,
		Power: rule.Power, K0: rule.K0, MixPower: rule.MixPower, Noise: rule.Noise,
		Partition: job.Partition{Kind: "iid", Alpha: 1, Classes: 1, Shard: 1, MinSize: 1},
		Local:     job.Local{Epochs: 1, Batch: 1, LR: rule.LR, Loss: job.LossOfSteps}}
	p.Stride, p.Workers = uint64([]int{1, 2, 3, 10}[d.pick(0, 3)]), min(d.pick(2, 4), p.Ranks)
	if p.Faults.Link > 0 { // Ten rounds over a slow link take longer than the simulation waits for a step.
		p.Stride = min(p.Stride, 2)
	}
	p.Phases, p.Steps, p.CutEvery, p.EvalEvery = 1, uint64(d.pick(4, 12)), uint64(d.pick(0, 4)), 0
	p.Closing, p.DiLoCo, p.Waits = round.Closing{Who: round.Decided}, job.DiLoCo{}, job.Closing{}
	p.Staleness, p.Pinned, p.Sparse, p.RankState, p.Recompute, p.Nulls = 0, false, false, true, true, 0
	p.Clients, p.Invite, p.Tickets, p.Push, p.Pull = 0, 1, 0, job.F32, job.F32
	p.Rule, p.Hyper, p.Aggregate = "sgd", nil, aggregate.Config{}
	if p.OnLoss == job.Shrink {
		p.OnLoss = job.Reassign
	}
}

// nodesRecord turns s into the plan's decentralized job, keeping its servers and timeouts, and returns the record.
func (p *Plan) nodesRecord(s *job.Spec) *job.Record {
	plain := job.Default()
	s.Model, s.Data, s.Optimizer, s.Recompute = plain.Model, plain.Data, plain.Optimizer, true
	s.Optimizer.Rule, s.Steps, s.Ranks, s.Batch = "sgd", 0, 0, 0
	s.Decentralized, s.Checkpoint.Every, s.Eval.Every = p.Nodes, p.CutEvery*p.Stride, p.Stride
	s.Decentralized.Rounds = p.Steps * p.Stride
	return job.NewRecord(s, p.Tensors)
}

// nodeGradient writes a fake gradient to g and returns a fake loss. Both depend only on the seed and the arguments.
func (p *Plan) nodeGradient(x []float32, node int, round uint64, g []float32) float64 {
	k := rng.New(p.Seed, "gradient").With(uint64(node)).With(round)
	copy(g, p.tensor(k, x))
	return k.WithString("loss").Float64(0)
}

func (x *worker) toPeer(o *client.Out) {
	for _, n := range x.w.workers {
		if n.name == o.Peer && !x.losesRelayed(o, n) {
			x.send(n.name, &o.H, o.Tail, false, n.hear)
		}
	}
}

// beginStep starts a step of a decentralized job, in which the worker's ranks exchange messages with their neighbours.
func (x *worker) beginStep() {
	network := x.w.pipe.Network
	state := func(node int) []byte {
		if x.todo.Step == 0 {
			return network.FirstState(x.todo.Params)
		}
		return x.states[node]
	}
	x.look(x.todo.Params)
	x.mostHeard = max(x.mostHeard, x.heardFromOthers())
	var err error
	if x.step, err = network.NewStep(x.todo.Step, x.todo.Ranks, state, x.w.plan.nodeGradient); err != nil {
		x.w.fail("%s: %v", x.name, err)
		return
	}
	x.after(0, x.sendRound)
}

// sendRound sends the messages of the next round and computes for a while, or pushes if the step is complete.
func (x *worker) sendRound() {
	if x.step.Done() {
		x.reassignAfterPush()
		x.compute()
		return
	}
	x.after(x.w.between(time.Millisecond, 40*time.Millisecond), x.receiveRound)
	x.do(x.session.SendRound(&x.todo, x.step.Round(), x.step.Messages(), x.clock()))
}

// receiveRound completes the round if all of its messages have arrived.
func (x *worker) receiveRound() {
	messages, err := x.session.ReceiveRound(&x.todo, x.step.Round(), x.clock())
	switch x.receiving = err == nil && messages == nil; {
	case err != nil && !errors.Is(err, client.ErrNotMine):
		x.w.fail("%s: %v", x.name, err)
	case err != nil:
		x.busy = false
	case messages != nil:
		x.checkHeld()
		x.step.Mix(messages)
		x.sendAll(x.session.FinishRound(x.clock()))
		x.after(0, x.sendRound)
	}
}

// contribution returns what the worker pushes for a rank. state is the rank's state before the step.
func (x *worker) contribution(rank int, state []byte) client.Contribution {
	if x.step == nil {
		return x.w.plan.contribution(x.w, &x.todo, rank, state)
	}
	c := client.Contribution{Rank: rank, Step: x.todo.Step, Version: x.todo.Version}
	c.Grad, c.State, c.Loss = x.step.Result(slices.Index(x.todo.Ranks, rank))
	return c
}

// nodesTwin recomputes a decentralized job with [fedopt.Network], as tributary simulate does, and checks that each
// checkpoint holds the mean of the nodes' parameters.
func (a *audit) nodesTwin() {
	w, p := a.w, &a.w.plan
	if p.Stride == 0 || len(a.rotten) > 0 || w.fault != "" {
		return
	}
	var x, g [][]float32
	for range p.Ranks {
		x, g = append(x, initialState(w).f32["params"]), append(g, make([]float32, w.layout.P))
	}
	rule, topology, _ := w.pipe.Spec.NewNetwork() // The job has compiled.
	network, _ := fedopt.NewNetwork(rule, topology, x, p.Seed)
	mean, done := make([]float32, w.layout.P), uint64(0)
	for _, id := range w.auth.led.Cuts {
		for ; done < id.Step*p.Stride; done++ {
			for i := range g {
				p.nodeGradient(network.X[i], i, done+1, g[i])
			}
			network.Step(done+1, g, nil)
		}
		st, err := w.readCut(id)
		if err != nil {
			continue // audit.end reports unreadable checkpoints.
		}
		network.Mean(mean)
		w.counts.Twins++
		if !slices.EqualFunc(st.f32["params"], mean, func(a, b float32) bool { return math.Float32bits(a) == math.Float32bits(b) }) {
			w.fail("the checkpoint after round %d differs from the mean of a simulated network", done)
		}
	}
}
