package worker_test

import (
	"strings"
	"testing"

	"tributary/fedopt"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/job/plan"
	"tributary/worker"
)

// Only the first updates of arrays without names are searched for tiny values.
func TestTinyValues(t *testing.T) {
	for _, c := range []struct {
		name  string
		after int // the updates without tiny values that come first
		tiny  float32
		count int // of 200 values
		warns bool
	}{{"0", 0, 1e-15, 3, true}, {"0", 3, -1e-15, 3, true}, {"0", 4, 1e-15, 3, false}, {"0", 0, 1e-15, 2, false},
		{"0", 0, 0, 200, false}, {"0", 0, 1e-9, 200, false}, {"weight", 0, 1e-15, 200, false}} {
		spec := must(jobfile.Parse([]byte("data: local\nfederated: {clients: 3}\nmodel: {kind: tensors, tensors: [{name: '" + c.name + "', shape: [200]}]}")))
		var warnings []string
		check := worker.NewRoundingCheck(spec, must(plan.CompileAlone(job.NewRecord(spec, nil))).Layout, func(text string) { warnings = append(warnings, text) })
		for update := range 6 {
			x := fedopt.Round[float32]{X: make([]float32, 200), Delta: make([]float32, 200)}
			for i := 0; i < c.count && update >= c.after; i++ {
				x.Delta[i] = c.tiny
			}
			check.Check(0, 100, &x)
		}
		if (len(warnings) == 1) != c.warns || len(warnings) > 1 || check.Active() {
			t.Errorf("%+v: got %q", c, warnings)
		}
	}
}

func TestRoundingCheck(t *testing.T) {
	const file = "data: local\nfederated: {clients: 3}\nmodel: {kind: tensors, tensors: " +
		"[{name: large, shape: [1]}, {name: small, shape: [1]}, {name: mean, shape: [1], buffer: true}]}"
	for _, c := range []struct {
		sets         string
		param, delta float32 // of the tensor small
		warns        bool
	}{
		{"", 0, 1e-20, false},
		{"federated.max_delta=1e6", 0, 1e-3, false},
		{"federated.max_delta=1e12", 0, 1e-3, true},
		{"federated.max_delta=1e12", 0, 0, false},
		{"federated.max_delta=1e12", 1, 0x1p-23, false},
		{"federated.max_examples=1e12", 0, 1e-6, true},
		{"federated.max_delta=1e12 aggregate.by=uniform", 0, 1e-3, false},
		{"federated.max_delta=1e20 strategy=QFedAvg", 0, 1e-3, true},
		{"federated.max_delta=1e20 strategy=FedMedian", 0, 1e-3, false},
		{"federated.max_delta=1e20 aggregate.clip=1", 0, 1e-3, false},
	} {
		spec := must(jobfile.Parse([]byte(file)))
		must(0, jobfile.Apply(spec, strings.Fields(c.sets)...))
		var warnings []string
		l := must(plan.CompileAlone(job.NewRecord(spec, nil))).Layout
		check := worker.NewRoundingCheck(spec, l, func(text string) { warnings = append(warnings, text) })
		for range 2 {
			check.Check(0, 300, &fedopt.Round[float32]{X: []float32{0, c.param, 0}, Delta: []float32{1e6, c.delta, 1e-20}})
		}
		once := len(warnings) == 1 && strings.Contains(warnings[0], `"small"`)
		if c.warns && !once || !c.warns && warnings != nil {
			t.Errorf("%+v: warned %q", c, warnings)
		}
	}
}
