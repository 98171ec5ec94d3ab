package training

import (
	"fmt"
	"slices"
	"strings"

	"tributary/job"
)

// compareGroups returns an error for the first tensor that is in another parameter group in the existing job than in the
// parent's description. The two have the same tensors. Each may say by patterns or by numbers which group a tensor is in.
func compareGroups(there, here *job.Spec) error {
	was, err := there.Optimizer.Assign(there.Model.Tensors)
	if err != nil {
		return err
	}
	now, err := here.Optimizer.Assign(here.Model.Tensors)
	if err != nil {
		return err
	}
	groups := map[string]int{}
	for _, t := range now {
		groups[strings.ReplaceAll(t.Name, compiled, "")] = t.Group
	}
	for _, t := range was {
		if g := groups[strings.ReplaceAll(t.Name, compiled, "")]; g != t.Group {
			return fmt.Errorf("optimizer.groups: tensor %s is in %s there and in %s here", t.Name, groupName(t.Group), groupName(g))
		}
	}
	return nil
}

func groupName(number int) string {
	if number == 0 {
		return "the default group"
	}
	return fmt.Sprintf("group %d", number)
}

// withoutPatterns returns a copy of groups that has only their settings.
func withoutPatterns(groups []job.Group) []job.Group {
	groups = slices.Clone(groups)
	for i := range groups {
		groups[i].Match = nil
	}
	return groups
}
