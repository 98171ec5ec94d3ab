package job

import "tributary/optim"

// Shadow returns the effective settings of the shadow, a second copy of the parameters that servers keep. If the
// objective needs a reference or target model, the shadow becomes that model, and follows the objective's update
// schedule unless optimizer.shadow sets one.
func (s *Spec) Shadow() optim.ShadowSpec {
	if s.resolved != nil {
		return s.resolved.Shadow
	}
	c := s.Optimizer.Shadow
	if s.Loss.IsZero() {
		return c
	}
	l, err := s.loss()
	if err != nil || l.Shadow == nil {
		return c
	}
	wanted := l.Shadow(l.Hyper())
	if wanted.IsZero() {
		return c
	}
	if c.Rate == 0 && c != (optim.ShadowSpec{Reference: true}) {
		if c.Rate = wanted.Rate; c.Every == 0 {
			c.Every = wanted.Every
		}
		if c.Extrapolate == 0 {
			c.Extrapolate = wanted.Extrapolate
		}
	}
	c.Reference = true
	return c
}
