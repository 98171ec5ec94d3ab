package worker

import (
	"fmt"

	"tributary/internal/builtin/dataset"
	"tributary/internal/builtin/train"
)

// upsample returns set with a second copy of each training example that the model in file finds hard; see [train.Hard].
func upsample(set *dataset.Set, file string) (*dataset.Set, error) {
	c, err := OpenClassifier(file)
	if err != nil {
		return nil, fmt.Errorf("data.upsample: %w", err)
	}
	d := set.Train
	if has, want := train.Shape(c.Schema.Shape()), train.Shape(d.Shape()); has != want {
		return nil, fmt.Errorf("data.upsample: the model in %s is for %d features and %d classes, the data have %d and %d", file, has.Dim, has.Classes, want.Dim, want.Classes)
	}
	if err := convertModel(c.params, c.model.Tensors(), c.Schema, set.Schema); err != nil {
		return nil, fmt.Errorf("data.upsample: %s: %w", file, err)
	}
	scores, losses := make([]float32, d.N*d.Classes), make([]float64, d.N)
	b := batch{task: &Task{Set: set}}
	for i := range d.N {
		x, y := b.gather([]int{i})
		c.model.Scores(c.params, x, 1, scores[i*d.Classes:(i+1)*d.Classes])
		losses[i], _ = c.model.Eval(c.params, x, y, 1)
	}
	var again []int
	for i, hard := range train.Hard(scores, d.Classes, d.Y[:d.N], losses) {
		if hard {
			again = append(again, i)
		}
	}
	return set.Again(again), nil
}
