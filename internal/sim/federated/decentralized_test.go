package federated

import (
	"context"
	"errors"
	"math"
	"strings"
	"testing"

	"tributary/fedopt"
	"tributary/internal/core/watch"
)

const nodes = "decentralized: {nodes: 9, rounds: 25, partition: {kind: dirichlet, alpha: 0.3}}"

// Every rule and topology gives the same model for any number of cores.
func TestDecentralizedOnCores(t *testing.T) {
	sets := [][]string{{"decentralized.noise=0.1"}}
	for _, r := range fedopt.NetworkRules {
		sets = append(sets, []string{"decentralized.rule=" + r.Name})
	}
	for _, name := range fedopt.Topologies {
		sets = append(sets, []string{"decentralized.rule=atc", "decentralized.topology=" + name})
	}
	seen := map[string]string{}
	for _, set := range sets {
		name, task := strings.Join(set, " "), task(t, nodes, set...)
		one := simulated(t, task, 1)
		if many := simulated(t, task, 3); one != many {
			t.Errorf("%s: one core %.8s, three cores %.8s", name, one, many)
		}
		if other, ok := seen[one]; ok && !strings.Contains(name, "topology=ring") { // the default
			t.Errorf("%s and %s: the same model", name, other)
		}
		seen[one] = name
	}
}

// Every round reports the consensus distance. Every tenth round, and the last, also reports the accuracy of the mean
// model and of the worst node.
func TestDecentralizedRounds(t *testing.T) {
	var last *watch.Round
	_, _, err := Run(t.Context(), task(t, nodes), Options{Cores: 2}, func(r *watch.Round) error {
		if measured := r.Round%10 == 0 || r.Round == 25; measured != (r.Accuracy > 0) || measured != (r.Worst > 0) || r.Worst > r.Accuracy+0.05 {
			t.Errorf("round %d: accuracy %v, worst node %v", r.Round, r.Accuracy, r.Worst)
		}
		if !(r.Distance > 0) || len(r.Clients) != 9 || !(r.Loss > 0) {
			t.Errorf("round %d: %+v", r.Round, r)
		}
		last = r
		return nil
	})
	if err != nil || last == nil || last.Round != 25 || last.Accuracy < 0.5 {
		t.Errorf("ended with %+v, %v", last, err)
	}
}

func TestDecentralizedStops(t *testing.T) {
	_, _, err := Run(t.Context(), task(t, nodes, "decentralized.rule=dpsgd", "decentralized.local.lr=1e40"), Options{Cores: 2}, func(*watch.Round) error { return nil })
	if !errors.Is(err, ErrNotFinite) || !strings.Contains(err.Error(), "of node ") {
		t.Errorf("a rate beyond float32: %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	_, w, err := Run(ctx, task(t, nodes), Options{Cores: 2}, func(r *watch.Round) error {
		if r.Round == 3 {
			cancel()
		}
		return nil
	})
	if !errors.Is(err, context.Canceled) || len(w) == 0 || math.IsNaN(float64(w[0])) {
		t.Errorf("cancelled: %d parameters, %v", len(w), err)
	}
}
