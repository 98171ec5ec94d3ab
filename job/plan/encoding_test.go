package plan

import (
	"strings"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/core/protocol"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/layout"
)

// What a shard admits on its way has room for all that the ranks' windows may hold: the
// encoded chunks, buffers beside them, and what is held back before a checkpoint.
func TestInFlightHoldsWhatTravels(t *testing.T) {
	for _, e := range []job.EncodingName{job.F32, job.BF16, job.F16, job.Int8, job.TopK, job.Sign} {
		s := job.Default()
		s.Model, s.Data.Name, s.Ranks, s.Shards, s.Chunk = job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{5000}}, {Name: "mean", Shape: []int{900}, Buffer: true}}}, "none", 3, 2, 1000
		s.Encoding.Push = e
		p, err := Compile(job.NewRecord(s, nil))
		if err != nil {
			t.Fatal(err)
		}
		w := p.Worker()
		for k, rg := range p.Layout.Shards(p.Shards) {
			most := 0
			for ci := rg.Lo; ci < rg.Hi; ci++ {
				n := p.Layout.Chunk(ci).Len()
				size := len(protocol.AppendPush(nil, p.Layout, ci, w.Push, make([]float32, n), w.How(0, 0, 0, 0)))
				if e == job.TopK || e == job.Sign {
					size += len(wire.F32.Append(nil, make([]float32, n), nil))
				}
				most = max(most, size)
			}
			if need := int64(3 * min(p.Window, rg.Len()) * most); p.InFlight(k) < need {
				t.Errorf("%s: shard %d admits %d bytes, windows hold %d", e, k, p.InFlight(k), need)
			}
		}
	}
}

// A push of 64 directions is a few hundred bytes, and a million coordinates are refused with
// the hours that they take.
func TestEstimateCosts(t *testing.T) {
	of := func(sets ...string) (*Pipeline, error) {
		s := job.Default()
		for _, set := range append([]string{"model={kind: mlp, hidden: [1000]}", "workers=2"}, sets...) {
			if err := jobfile.Set(s, set); err != nil {
				t.Fatal(err)
			}
		}
		return Compile(job.NewRecord(s, []layout.Tensor{{Name: "w", Shape: []int{1000, 1000}}}))
	}
	p, err := of("estimate={rule: directions, hyper: {directions: 64}}", "encoding=seeds")
	if err != nil {
		t.Fatal(err)
	}
	if push, _ := p.StepBytes(); push > 4e6/1000 {
		t.Errorf("%d bytes for 64 directions", push)
	}
	if !strings.Contains(p.Explain(), "takes 128 losses of 32 examples") {
		t.Errorf("nothing about the losses in\n%s", p.Explain())
	}
	if _, err := of("estimate=coordinates"); err == nil || !strings.Contains(err.Error(), "hours") || !strings.Contains(err.Error(), "500001 losses") {
		t.Errorf("a million coordinates on two ranks: %v", err)
	}
}

// If clients take turns, a rank is another client in each round, so it must carry nothing into the next one.
func TestSampledClientsInheritNoState(t *testing.T) {
	for _, c := range []struct{ sets, want string }{
		{"aggregate.rule=prospect federated.fraction_train=1", ""},
		{"aggregate.rule=prospect federated.fraction_train=0.5", "prospect needs every client in every round"},
		{"encoding=topk federated.fraction_train=0.5", "have no memory of earlier rounds"},
	} {
		s := job.Default()
		for _, set := range strings.Fields("federated.clients=4 " + c.sets) {
			if err := jobfile.Set(s, set); err != nil {
				t.Fatal(err)
			}
		}
		_, err := Compile(job.NewRecord(s, []layout.Tensor{{Name: "w", Shape: []int{100}}}))
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", c.sets, err, c.want)
		}
	}
}
