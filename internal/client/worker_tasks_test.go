package client_test

import (
	"math"
	"slices"
	"strings"
	"testing"

	"tributary/internal/client"
)

// Chunks of this size are prepared on other goroutines.
func TestWorkerWithLargeChunks(t *testing.T) {
	for _, set := range []string{"bundle=2", "encoding.push=bf16", "encoding.push=f32"} {
		sets := []string{set, "ranks=2", "chunk=65536", "model.tensors=[{name: w, shape: [200000], init: {kind: zeros}}]"}
		serveJob(t, plainSteps, sets, func(j servedJob) {
			w := j.join("w")
			for step, value := range []float32{1, 1, float32(math.NaN())} {
				work, err := w.Pull(j.ctx)
				j.check(err)
				if lo, hi := slices.Min(work.Params), slices.Max(work.Params); lo != hi || lo != -float32(step) {
					j.Fatalf("%s, step %d: the parameters are between %v and %v", set, step, lo, hi)
				}
				for rank, x := range []float32{0, 2 * value} {
					grad := slices.Repeat([]float32{x}, len(work.Params))
					j.check(w.Push(j.ctx, client.Contribution{Rank: rank, Step: work.Step, Version: work.Version, Grad: grad}))
				}
			}
			if _, err := w.Pull(j.ctx); err == nil || !strings.Contains(err.Error(), `rank 1, step 2: grad of tensor "w" is`) {
				j.Errorf("%s: after a NaN: %v", set, err)
			}
		})
	}
}
