package objective_test

import (
	"fmt"

	"tributary/objective"
	"tributary/tape"
)

func init() {
	objective.Register(objective.Def{
		Name: "brier", Doc: "the squared error of the probabilities",
		Hidden: true,
		Loss: func(b *objective.Batch) tape.Value {
			p := b.Get("logits").Softmax()
			return p.Mul(p).SumRows().Sub(p.GatherCols(b.Labels).Scale(2)).Plus(1)
		},
	})
}

// The loss of docs/research/objectives.md, as a worker in Go takes it.
func Example() {
	l, err := objective.New(objective.Config{Rule: "brier"})
	if err != nil {
		panic(err)
	}
	l.Begin([]int{1})
	l.Column("logits", 1, 2, []float64{0, 0})
	loss, grads := l.Take("logits")
	fmt.Printf("%.2f %.2f", loss, grads[0].Data())
	// Output: 0.50 [0.50 -0.50]
}
