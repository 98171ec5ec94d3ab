package simulate

import (
	"fmt"

	"tributary/internal/core/watch"
	"tributary/measure"
)

// announceNetwork prints, before a decentralized run starts, the topology of the nodes and its spectral gap, which
// determines how fast the nodes' models converge to each other.
func (r *simulated) announceNetwork() {
	d := &r.spec.Decentralized
	rule, top, err := r.spec.NewNetwork()
	if err != nil {
		return // This cannot happen, because the job has been validated.
	}
	drawn := ""
	if top.Draw > 0 {
		drawn = fmt.Sprintf(", draw %d of seed %d", top.Draw, r.spec.Seed)
	}
	gap := top.Gap()
	least, most := r.sizes()
	fmt.Printf("%s: %d nodes without a server, %d to %d of %d examples of %s each\n", d.Rule, d.Nodes, least, most, r.task.Train.N, r.spec.Data.Name)
	graph, span := fmt.Sprintf("up to %d neighbours", top.Degree()), "a round"
	if top.Period() > 1 {
		graph, span = "one neighbour in each round", fmt.Sprintf("a cycle of %d rounds", top.Period())
	}
	fmt.Printf("topology %s%s: %s, spectral gap %.4f: averaging alone takes %.3g %% off the distance between nodes in %s\n", d.Topology, drawn, graph, gap, 100*gap, span)
	if rule.Falls() && rule.Noise == 0 && most <= d.Local.Batch {
		fmt.Println("note: every batch holds all of a node's examples, so gradients have no noise, and training may stall at a saddle point: decentralized.noise=0.01 adds some")
	}
}

// noteApart plots, for round x, how far apart the nodes' models are (consensus distance) and the worst node's result.
func (r *simulated) noteApart(x *watch.Round) {
	r.curves[0].Distance = append(r.curves[0].Distance, x.Distance)
	if worst := worstNode(x); worst.Value > 0 {
		m := &r.curves[1]
		m.AccSteps, m.Acc = append(m.AccSteps, float64(x.Round)), append(m.Acc, worst.Value)
	}
}

// worstNode returns the accuracy or the RMSE of the worst node after round x. The value is 0 if it was not measured.
func worstNode(x *watch.Round) measure.Value {
	if rmse, ok := measure.Find(x.Measures, measure.WorstRMSE.Name); ok {
		return measure.WorstRMSE.Of(rmse)
	}
	return measure.Accuracy.Of(x.Worst)
}
