package job

import (
	"fmt"

	"tributary/optim"
)

// counter returns the name of the group's rule if workers push counts for it in place of a gradient, and otherwise "".
func (o *Optimizer) counter(g *Group) string {
	name, hyper := o.group(g)
	if rule, err := optim.New[float32](name, hyper); err == nil && rule.Spec().Counts {
		return name
	}
	return ""
}

// HasCountsBesideClip reports whether optimizer.clip must leave out counts that workers push in place of a gradient.
// The clients of federated rounds push changes of parameters, and the servers of a search only store results.
func (s *Spec) HasCountsBesideClip() bool {
	if s.Optimizer.Clip == (optim.ClipSpec{}) || s.IsFederated() || s.IsDecentralized() || s.IsSearch() {
		return false
	}
	for _, g := range s.Optimizer.allGroups() {
		if g.Clip == (optim.ClipSpec{}) && s.Optimizer.counter(&g) != "" {
			return true
		}
	}
	return false
}

// CountWarnings returns one message for each bound of the job that takes counts for gradients.
func (s *Spec) CountWarnings() (all []string) {
	counter := ""
	warn := func(field, remedy string) {
		all = append(all, fmt.Sprintf("%s includes the counts that are pushed for %s in place of a gradient, and they can dominate it: %s", field, counter, remedy))
	}
	for i, g := range s.Optimizer.allGroups() {
		name := s.Optimizer.counter(&g)
		if name == "" {
			continue
		}
		counter = name
		if g.Clip != (optim.ClipSpec{}) {
			warn(fmt.Sprintf("optimizer.groups[%d].clip", i-1), "remove that bound")
		}
	}
	if counter == "" {
		return nil
	}
	if s.Aggregate.Clip > 0 {
		warn("aggregate.clip", "use optimizer.clip, or push the counts divided by a large constant")
	}
	if s.IsPrivate() {
		warn("privacy.clip", "scale the counts down, or leave that optimizer out")
	}
	return all
}
