package plan

import (
	"fmt"
	"strings"

	"tributary/objective"
)

// objective returns the lines that describe the job's loss function, its requirements and its cost, for
// [Pipeline.Explain].
func (p *Pipeline) objective() []string {
	l, err := objective.New(p.Spec.Loss)
	if err != nil {
		return []string{err.Error()}
	}
	lines := []string{l.Name + ": " + l.Doc}
	if p.Spec.HasWorld() {
		lines = append(lines, p.rollouts())
	} else if len(l.Columns) > 0 {
		lines = append(lines, "needs "+strings.Join(l.Columns, " and ")+" of each example")
	}
	if l.Draw != nil {
		lines = append(lines, fmt.Sprintf("forms its own batches, of about %d examples", p.Spec.Batch))
	}
	if l.Against != nil {
		lines = append(lines, fmt.Sprintf("a gradient needs %d more with respect to the inputs, to find adversarial examples", l.Hyper().Int("iterations")))
	}
	if l.Encoder != nil {
		lines = append(lines, fmt.Sprintf("the model puts out %d features, from which the objective makes the scores", l.Encoder.Features(l.Hyper())))
	}
	if l.Views() {
		lines = append(lines, "a gradient takes two views of each example")
	}
	if l.Memory != nil {
		lines = append(lines, "each rank keeps a state for it, which it pushes with every gradient")
	}
	if l.Past != nil {
		lines = append(lines, "the model's file gets what the next task needs: past.*")
	}
	if ranks := p.Spec.Loss.Ranks; len(ranks) > 0 {
		lines = append(lines, fmt.Sprintf("ranks %v use it, the others cross-entropy", ranks))
	}
	own := 0
	for i := range p.Layout.Tensors {
		if t := &p.Layout.Tensors[i]; strings.HasPrefix(t.Name, "objective.") {
			own += t.Len
		}
	}
	if own > 0 {
		lines = append(lines, fmt.Sprintf("%d parameters of its own: objective.*", own))
	}
	return lines
}

// rollouts describes how much experience a reinforcement-learning job samples from its environment, and how often.
func (p *Pipeline) rollouts() string {
	s := p.Spec
	source, err := s.NewSource()
	if err != nil {
		return err.Error()
	}
	w := source.Spec()
	if s.IsFederated() {
		return fmt.Sprintf("each client samples %d %s of %s in each round, and keeps none", w.Units, w.Unit, s.World.Name)
	}
	return fmt.Sprintf("each rank samples %d %s of %s every %d updates, and then pushes a state of %s", w.Units, w.Unit, s.World.Name, s.World.Epochs*w.Units/s.Batch, Rounded(int64(bytesF32*source.StateLen())))
}
