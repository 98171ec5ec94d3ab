package main

import (
	"gonum.org/v1/gonum/mat"

	"tributary/internal/builtin/dataset"
	"tributary/internal/research/graph"
)

// orders finds the graph of the data set causes by exchanges in the order of its columns, and by CoLiDE.
func orders(r *run) error {
	set, err := dataset.Source{Name: "causes"}.Load(1)
	if err != nil {
		return err
	}
	d := set.Train.Dim
	moments, truth := graph.Moments(mat.NewDense(set.Train.N, d, widen(set.Train.X))), mat.NewDense(d, d, nil)
	for _, e := range dataset.Causes {
		truth.Set(e.From, e.To, e.By)
	}
	topo := &graph.Topo{Moments: moments, Cycles: graph.LogDet, Small: 10, Large: 28, LargeLeft: 3}
	for order := seeded(1, 1).Perm(d); order != nil; order, _ = topo.Step(order) {
		w, loss := topo.Fit(order)
		r.say("order %v: loss %.3f, %d wrong edges", order, loss, graph.Errors(w, truth, 0.3))
	}
	colide := &graph.Colide{Covariance: moments, Lambda: 0.05, Rate: 0.003, Check: 200}
	if err := colide.Fit([]float64{1, 0.9, 0.8, 0.7}, r.times(2000), r.times(4000)); err != nil {
		return err
	}
	r.say("CoLiDE: %d wrong edges, noise %.2f", graph.Errors(mat.NewDense(d, d, colide.W), truth, 0.3), colide.Noise[0])
	return nil
}
