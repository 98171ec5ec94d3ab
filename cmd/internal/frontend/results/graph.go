package results

import (
	"errors"
	"strconv"

	"tributary/cmd/internal/local/rundir"
	"tributary/internal/builtin/curves"
	"tributary/worker"
)

// SaveGraph writes the causal graph that params encode to base.csv, as a list of edges, and to base.png.
func SaveGraph(base string, task *worker.Task, params []float32) error {
	effects, err := task.Graph(params)
	if err != nil {
		return err
	}
	names, rows := task.Schema.FeatureNames(), [][]string{{"cause", "effect", "weight"}}
	var edges []curves.Edge
	for _, e := range effects {
		edges, rows = append(edges, curves.Edge(e)), append(rows, []string{rundir.TextCell(names[e.From]), rundir.TextCell(names[e.To]),
			strconv.FormatFloat(e.By, 'g', 4, 64)})
	}
	return errors.Join(rundir.SaveTable(base+".csv", rows), curves.Graph(base+".png", names, edges))
}
