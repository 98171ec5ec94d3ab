package metrics

import (
	"math"
	"strconv"
	"strings"

	"tributary/internal/core/watch"
)

// distances collects what the workers of a decentralized job report about their nodes' distances from the mean.
type distances struct {
	nodes  int // 0 in other jobs
	round  uint64
	byNode map[int]float64  // the reports about that round
	latest *watch.Consensus // the latest round with a report for every node; it is never modified
}

// nodeOf returns the node whose distance a metric holds, and reports whether it is such a metric.
func (d *distances) nodeOf(name string) (node int, ok bool) {
	number, ok := strings.CutPrefix(name, watch.NodeDistance)
	if !ok {
		return 0, false
	}
	node, err := strconv.Atoi(number)
	return node, err == nil && node >= 0 && node < d.nodes
}

// add records a node's distance after a round, and reports whether that has completed the round. A round with a lost
// report is never completed.
func (d *distances) add(round uint64, node int, x float64) (completed bool) {
	if d.byNode == nil || round != d.round {
		d.round = round
		d.byNode = map[int]float64{}
	}
	if _, repeated := d.byNode[node]; repeated || math.IsNaN(x) || math.IsInf(x, 0) {
		return false
	}
	d.byNode[node] = x
	if len(d.byNode) < d.nodes {
		return false
	}
	d.latest = &watch.Consensus{Round: round, Nodes: make([]float64, d.nodes)}
	for node, x := range d.byNode {
		d.latest.Nodes[node] = x
	}
	return true
}
