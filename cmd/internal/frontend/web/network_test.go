package web

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"tributary/internal/core/watch"
	"tributary/job"
)

func TestPageOfNodes(t *testing.T) {
	distances := []float64{1, 7, 1, 7}
	m := streamed(t, t.TempDir(), "data: none, decentralized: {rule: dsgd, nodes: 4}",
		watch.Round{Round: 1, Clients: []watch.Drawn{{Outcome: watch.Counted}}, Apart: &watch.Apart{Distance: 5}, NodeDistances: distances})
	if !strings.HasSuffix(m.About, ", dsgd") || m.Rounds != nil {
		t.Errorf("the page is about %q, and has the clients %v", m.About, m.Rounds)
	}
	if want := (&network{Topology: "ring", Nodes: 4, Edges: [][2]int{{0, 1}, {1, 2}, {0, 3}, {2, 3}}}); !reflect.DeepEqual(m.Network, want) {
		t.Errorf("got %v, want %v", m.Network, want)
	}
	hasCurve := slices.ContainsFunc(m.News.Patches, func(p watch.Patch) bool { return p.Curve == watch.ConsensusDistance && p.Stretches[0].Mean == 5 })
	if c := m.Status.Consensus; !hasCurve || c == nil || !slices.Equal(c.Nodes, distances) {
		t.Errorf("the distances are %v, and the curves %v", c, m.News.Patches)
	}
}

func TestNetworksAreBounded(t *testing.T) {
	of := func(nodes int) *network {
		return networkOf(&job.Spec{Decentralized: job.Decentralized{Rule: "dsgd", Topology: "complete", Nodes: nodes}})
	}
	if of(-1) != nil || of(maxNodes+1) != nil || len(of(maxNodes).Edges) > 0 {
		t.Error("the page would draw an invalid network, or too many edges")
	}
}

func TestRunsNameRuleAndModel(t *testing.T) {
	for fields, want := range map[string]string{
		"model: {kind: mlp, hidden: [8, 4]}":      "adamw, mlp 8-4",
		"decentralized: {}":                       "dsgd, softmax",
		"federated: {}":                           "FedAvg, softmax",
		"federated: {}, strategy: fedyogi":        "FedYogi, softmax",
		"federated: {}, optimizer: {rule: adamw}": "FedAvg with adamw, softmax",
	} {
		if r := listed(t, map[string]string{"run": jobFile(t, fields)})["run"]; r.Rule+", "+r.Model != want {
			t.Errorf("%s: %s and %s, want %s", fields, r.Rule, r.Model, want)
		}
	}
}
