package plan

import (
	"math"
	"strings"
	"testing"

	"tributary/job"
	"tributary/layout"
)

// This is the job of python/benchmarks/bench_host_memory.py, which has measured the peaks.
func TestEstimateOfAMachineIsNearItsMeasuredPeak(t *testing.T) {
	for parameters, measured := range map[int]float64{8e6: 630e6, 16e6: 886e6, 48e6: 2083e6} {
		checkEstimateOfAMachine(t, parameters, measured)
	}
}

func checkEstimateOfAMachine(t *testing.T, parameters int, measured float64) {
	s := job.Default()
	s.Model = job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{parameters}}}}
	s.Data, s.Encoding = job.Data{Name: "none"}, job.Encoding{Push: job.Native, Pull: job.Native}
	s.Servers, s.Shards, s.Replicas, s.Workers, s.Ranks, s.Bundle = 4, 32, 2, 4, 32, 8
	s.Chunk, s.Window, s.MemoryBudget = 32768, 8, 12<<30
	s.Optimizer.Rule, s.Optimizer.Clip.Norm = "adamw", 1
	rec := job.NewRecord(s, nil)
	rec.BFloat16 = []int{0}
	p, err := Compile(rec)
	if err != nil {
		t.Fatal(err)
	}
	p.launched = true
	got := p.usualMachineBytes()
	t.Log(p.memory("ranks"))
	if math.Abs(float64(got)/measured-1) > 0.15 || !strings.Contains(p.Explain(), "peaks at about "+Rounded(got)) {
		t.Errorf("the estimate is %s, and the measured peak %s", Rounded(got), Rounded(int64(measured)))
	}
}
