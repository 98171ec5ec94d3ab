package job

import "tributary/optim"

// Shadow is optimizer.shadow as it takes effect. An objective that needs a reference or
// target model makes it one, and says how it moves unless the job does.
func (s *Spec) Shadow() optim.ShadowSpec {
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
