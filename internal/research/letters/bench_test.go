package letters_test

import (
	"fmt"
	"testing"

	"tributary/internal/base/rng"
	"tributary/internal/builtin/train"
	"tributary/worker"
)

// BenchmarkDPO measures an update of 64 pairs, with Adam, beside the gradient of the model's scores
// alone: of the 72 states, and of a row for each of the batch's about 1,800 tokens.
func BenchmarkDPO(b *testing.B) {
	for name, epochs := range map[string]int{"stored": 10000, "sampled": 1} {
		b.Run(name, func(b *testing.B) {
			s, err := jobOf(fmt.Sprintf("world=letters ranks=1 optimizer.hyper.lr=1e-5 world.epochs=%d steps=%d", epochs, b.N))
			var task *worker.Task
			if err == nil {
				task, err = worker.NewTask(s)
			}
			if err == nil {
				_, err = task.RunLocal(b.Context(), nil)
			}
			if err != nil {
				b.Fatal(err)
			}
		})
	}
	for name, rows := range map[string]int{"states": 72, "tokens": 1800} {
		b.Run(name, func(b *testing.B) {
			const inputs, hidden, outputs = 17, 64, 9
			m, err := train.NewModel(train.ModelSpec{Kind: "mlp", Hidden: []int{hidden}}, train.Shape{Dim: inputs, Classes: outputs})
			if err != nil {
				b.Fatal(err)
			}
			x, y, w := make([]float32, rows*inputs), make([]int32, rows), make([]float32, (inputs+1)*hidden+(hidden+1)*outputs)
			for i := range rows {
				x[i*inputs+i%8], x[i*inputs+8+i%9] = 1, 1
			}
			for i := range w {
				w[i] = float32(0.2 * rng.Key(1).Normal(uint64(i)))
			}
			for g := make([]float32, len(w)); b.Loop(); {
				m.Grad(w, x, y, rows, g)
			}
		})
	}
}
