package optim

import (
	"fmt"
	"math"
	"slices"
)

// The names of the hyper-parameters that an [Override] can replace.
const (
	OverrideWeightDecay = "weight_decay"
	OverrideMomentum    = "momentum" // For Adam and its relatives, this is the first of the betas.
)

// These overrides stand for the code around the step of a training loop.
const (
	// OverrideClipNorm and OverrideClipValue are further bounds of [ClipSpec], for a rule that bounds the model's norm.
	OverrideClipNorm  = "clip_norm"
	OverrideClipValue = "clip_value"
	// OverrideLow and OverrideHigh clamp the tensor with the index Group before the update. The rule's caller does that.
	OverrideLow  = "low"
	OverrideHigh = "high"
)

// Clamps reports whether o is an [OverrideLow] or an [OverrideHigh].
func (o Override) Clamps() bool { return o.Name == OverrideLow || o.Name == OverrideHigh }

func (o Override) clips() bool { return o.Name == OverrideClipNorm || o.Name == OverrideClipValue }

// Override replaces a hyper-parameter of one parameter group for one step. The rules sgd, adam, adamw, amsgrad and
// rmsprop take overrides, also as the base of another rule. The rules sgd and rmsprop take a momentum only if they were
// created with one, because otherwise they have no buffer for it.
type Override struct {
	Group int     `json:"group"` // 0 is the default group
	Name  string  `json:"name"`
	Value float64 `json:"value"`
}

// withOverrides returns the spec of a rule that reads its weight decay, and optionally its momentum, with [Step.hyper].
func withOverrides(s Spec, momentum bool) Spec {
	names := []string{OverrideWeightDecay}
	if momentum {
		names = append(names, OverrideMomentum)
	}
	s.overridable = [][]string{names}
	return s
}

// overridableIn returns the hyper-parameters that a step can replace in a group.
func (s *Spec) overridableIn(group int) []string {
	if group < 0 || group >= len(s.overridable) {
		return nil
	}
	return s.overridable[group]
}

// CheckOverride returns an error if the rule would ignore o, or if the value is out of range.
func (s *Spec) CheckOverride(o Override) error {
	switch {
	case o.Clamps() && len(s.Phases) > 1:
		return fmt.Errorf("a push cannot clamp tensor %d under the optimizer %s, which has several pushes per update", o.Group, s.Name)
	case o.Clamps() && (o.Group < 0 || !(math.Abs(o.Value) <= math.MaxFloat32)):
		return fmt.Errorf("the %s bound of tensor %d is %v: want a finite number for a tensor of the model", o.Name, o.Group, o.Value)
	case o.Clamps():
	case o.clips() && (!s.clipsModel || o.Group != 0):
		return fmt.Errorf("%s of group %d needs a job with optimizer.clip.norm, and the group 0", o.Name, o.Group)
	case !o.clips() && !slices.Contains(s.overridableIn(o.Group), o.Name):
		return fmt.Errorf("%s of group %d cannot change under the optimizer %s: sgd, adam, adamw, amsgrad and rmsprop can change "+
			"weight_decay, and a momentum that the job began with", o.Name, o.Group, s.Name)
	case o.Name == OverrideMomentum && !(o.Value >= 0 && o.Value < 1):
		return fmt.Errorf("momentum of group %d is %v: want 0 or more, and less than 1", o.Group, o.Value)
	case !(o.Value >= 0 && o.Value <= math.MaxFloat64):
		return fmt.Errorf("%s of group %d is %v: want a finite number of 0 or more", o.Name, o.Group, o.Value)
	}
	return nil
}

// hyper returns the step's value of a hyper-parameter, which is own unless the step overrides it.
func (k *Step) hyper(name string, own float64) float64 {
	for _, o := range k.Overrides {
		if o.Name == name {
			return o.Value
		}
	}
	return own
}

// appendOverrides appends the step's overrides for one group to dst.
func (k *Step) appendOverrides(dst []Override, group int) []Override {
	for _, o := range k.Overrides {
		if o.Group == group && !o.clips() {
			dst = append(dst, o)
		}
	}
	return dst
}
