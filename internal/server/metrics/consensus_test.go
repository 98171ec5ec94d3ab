package metrics

import (
	"log/slog"
	"math"
	"reflect"
	"slices"
	"testing"

	"tributary/internal/core/protocol"
	"tributary/internal/core/watch"
)

func TestConsensusNeedsEveryNodeOfOneRound(t *testing.T) {
	p := &protocol.Plan{}
	p.Ranks, p.Stride = 2, 10
	m := New(p, t.TempDir(), slog.New(slog.DiscardHandler))
	m.Named(10, watch.NodeDistance+"0", 9) // The report of node 1 is lost.
	m.Named(20, watch.NodeDistance+"1", 7)
	m.Named(20, watch.NodeDistance+"1", 7) // The node has moved to another worker.
	m.Named(20, watch.NodeDistance+"0", 1)
	m.Named(30, watch.NodeDistance+"0", 2)
	m.Named(30, watch.NodeDistance+"1", math.NaN())
	m.SetStatus(watch.Status{})
	if got, want := m.Status().Consensus, (&watch.Consensus{Round: 20, Nodes: []float64{1, 7}}); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if x, _ := m.hist.Last(watch.ConsensusDistance); x != 5 || !slices.Equal(m.hist.Names(), []string{watch.ConsensusDistance}) {
		t.Errorf("the curves %v have the distance %v, want one curve with 5", m.hist.Names(), x)
	}
}
