package optim

// Skip takes the place of a rule's last pass in a span of a tensor for which no rank has a gradient. The parameters and
// the rule's slots keep their values, as in PyTorch. A [Shadow] follows the parameters as in any other step.
func Skip[T Float](r Rule[T], k *Step, s *Span[T]) {
	copy(s.Out, s.W)
	if r, ok := r.(*shadow[T]); ok {
		r.follow(k, s)
	}
}
