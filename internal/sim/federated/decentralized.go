package federated

import (
	"context"
	"errors"
	"fmt"

	"tributary/comm/wire"
	"tributary/fedopt"
	"tributary/internal/core/snapshot"
	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/layout"
)

// network is the state of a decentralized job between two rounds.
type network struct {
	*simulation
	net       *fedopt.Network[float32]
	gradients [][]float32 // by node
	mean      []float32   // the mean of the nodes' parameters, which is the job's model
	done      uint64      // the number of rounds that have changed the nodes
	cores     int
}

// decentralized runs a job without a server, in which each node trains its own copy of the model and exchanges messages
// with its neighbours. It returns the mean of the nodes' parameters.
func (s *simulation) decentralized(ctx context.Context, o Options) ([]float32, error) {
	n, err := s.newNetwork(o.Cores)
	if err != nil {
		return nil, err
	}
	if err := n.resume(o.Before); err != nil {
		return n.mean, err
	}
	err = n.save()
	if err == nil && s.pipe.Spec.StepCount() == 0 {
		return n.mean, n.evaluateOnly(ctx)
	}
	for n.done < s.pipe.Spec.Decentralized.Rounds && err == nil {
		r := &watch.Round{Round: n.done + 1, Clients: make([]watch.Drawn, len(n.gradients)), Apart: new(watch.Apart)}
		if err := s.population.gradients(ctx, n.net.X, n.gradients, r); err != nil {
			return n.mean, errors.Join(err, n.save()) // The round has changed nothing yet.
		}
		if err = n.finishRound(ctx, r); err == nil && (s.journal.due(n.done) || n.done == s.pipe.Spec.StepCount()) {
			err = n.save()
		}
	}
	return n.mean, err
}

// evaluateOnly runs a job with zero rounds.
func (n *network) evaluateOnly(ctx context.Context) error {
	err := n.evaluateInitial(func(r *watch.Round) error {
		r.Apart = new(watch.Apart)
		return n.population.evaluateNodes(ctx, n.net.X, n.mean, r)
	})
	if err != nil {
		return err
	}
	return n.save()
}

func (s *simulation) newNetwork(cores int) (*network, error) {
	spec := s.pipe.Spec
	rule, top, err := spec.NewNetwork()
	if err != nil {
		return nil, err
	}
	n := &network{simulation: s, mean: s.start(), cores: max(cores, 1)}
	var x [][]float32
	for range spec.Decentralized.Nodes {
		x = append(x, s.start())
		n.gradients = append(n.gradients, make([]float32, s.pipe.Layout.P))
	}
	if n.net, err = fedopt.NewNetwork(rule, top, x, spec.Seed); err == nil && s.custom != nil {
		n.net.SetBuffers(s.custom.buffers)
	}
	return n, err
}

// finishRound applies the job's rule to the gradients of round r, evaluates the nodes if that is due, and records r.
func (n *network) finishRound(ctx context.Context, r *watch.Round) (err error) {
	n.net.Step(r.Round, n.gradients, func(node func(i int)) { // Cancelling here would leave the nodes in different rounds.
		_ = parallel(context.Background(), n.cores, len(n.gradients), func(_, i int) error { node(i); return nil })
	})
	n.done = r.Round
	for i, x := range n.net.X {
		if wire.FirstNonFinite(x) >= 0 {
			return fmt.Errorf("round %d: the parameters of node %d are %w: want a smaller decentralized.local.lr", r.Round, i, ErrNotFinite)
		}
	}
	r.Distance = n.net.Mean(n.mean)
	for _, c := range r.Clients {
		r.Loss += float64(c.Loss / float64(len(r.Clients)))
	}
	if n.evaluates(r.Round) {
		r.NodeDistances = n.distances()
		err = n.population.evaluateNodes(ctx, n.net.X, n.mean, r)
	}
	return errors.Join(err, n.journal.round(r)) // The round has changed the model, so it is recorded even without metrics.
}

// distances returns the distance of each node from the mean.
func (n *network) distances() (all []float64) {
	var buffers []layout.Range
	if n.custom != nil {
		buffers = n.custom.buffers
	}
	for _, x := range n.net.X {
		all = append(all, fedopt.NodeDistance(x, n.mean, buffers))
	}
	return all
}

// save saves the nodes of a [Custom] job between two rounds.
func (n *network) save() error {
	if n.custom == nil || n.journal.dir == "" {
		return nil
	}
	var all []snapshot.Section
	n.net.Carried(func(name string, x []float32) { all = append(all, snapshot.Section{Name: name, F32: x}) })
	return n.saveRun(n.done, all)
}

// resume restores the nodes of a saved run, and calls the function before, if set, for each of its rounds.
func (n *network) resume(before func(*watch.Round) error) error {
	j := n.journal
	if j.state == nil {
		return nil
	}
	n.net.Carried(func(name string, x []float32) { copy(x, j.state[name].F32) })
	n.net.Mean(n.mean)
	n.done = j.from.Round
	j.state = nil
	if before == nil {
		return nil
	}
	return ReadRounds(j.dir, before)
}

// checkNodesMemory returns an error if the nodes of a job with the given number of parameters exceed its memory_budget.
func checkNodesMemory(s *job.Spec, params int) error {
	d := &s.Decentralized
	rule, err := fedopt.FindNetworkRule(d.Rule)
	if err != nil {
		return err
	}
	if need := 4 * job.Bytes(params) * job.Bytes(d.Nodes*rule.Vectors()); need > s.MemoryBudget {
		return job.Problems{{Path: "memory_budget", Text: fmt.Sprintf("got %v, and %d nodes with %d copies of the model each take %d bytes: "+
			"want a larger budget, or fewer decentralized.nodes", s.MemoryBudget, d.Nodes, rule.Vectors(), int64(need))}}
	}
	return nil
}
