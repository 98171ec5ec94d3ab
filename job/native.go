package job

import (
	"slices"

	"tributary/optim"
)

// IsNative reports whether pushes or pulls have the encoding native.
func (e Encoding) IsNative() bool { return e.Push == Native || e.Pull == Native }

// KeepsValues reports whether a rank's gradient, and the parameters of its model, keep their bits in this encoding.
func (n EncodingName) KeepsValues() bool { return n == F32 || n == Native }

// ImpliedPull returns the encoding of pulls in a job whose field encoding is just this name.
func (n EncodingName) ImpliedPull() EncodingName {
	if n == Native {
		return Native
	}
	return F32
}

// CanRoundAggregate reports whether [Spec.RoundAggregate] has an effect on the job. The rule external sends the
// aggregate to the workers, whose parameters return in its place.
func (s *Spec) CanRoundAggregate() bool {
	return s.Encoding.Push == Native && s.Optimizer.Rule != "external"
}

// WhyNotNative names what keeps the job from having the encoding native, or returns "" if it can have it.
func (s *Spec) WhyNotNative() string {
	const computes = ", whose workers compute with the float32 parameters"
	switch {
	case !s.OwnWorkers():
		return "a built-in model, which is float32"
	case s.Kind().HasRounds() || s.HasFragments():
		return "a job with rounds" + computes
	case s.HasTables():
		return "a job with embedding tables"
	case s.Estimator() != nil:
		return "a job with estimated gradients" + computes
	}
	rule, err := s.NewRule()
	if err != nil {
		return "" // Validation reports the rule.
	}
	r := rule.Spec()
	if r.Perturb != nil || r.Compete != (optim.Competition{}) || !slices.Equal(r.AllRoles(), []optim.Role{optim.Grad}) {
		return "the optimizer " + r.Name + computes
	}
	return ""
}
