package training

import (
	"slices"
	"strings"
)

// The machines of one experiment may have different options, such as the path of their data. So the result of a finished
// job is compared with what the asking machine had. A machine that has not trained, because it is late or replaces
// another, has no options of its own in the experiment.

// machineMarks returns the entries of [experiment.Variants] which say that the script's machine has trained, and that
// it has done so with the script's options.
func (s *script) machineMarks() (trained, withOptions string) {
	machine := optionsDigest([]string{s.Machine})
	return machine + ":", machine + ":" + optionsDigest(significant(s.Options))[:8]
}

// withMachine returns the experiment with the options of the script's machine, or nil if it has those.
func (e *experiment) withMachine(s *script) *experiment {
	_, mark := s.machineMarks()
	if !s.Part || slices.Contains(e.Variants, mark) || len(e.Variants) >= maxVariants {
		return nil
	}
	next := *e
	next.Variants = append(slices.Clone(e.Variants), mark)
	return &next
}

// differingNames returns the names of the significant options that only one of the two lists has.
func differingNames(a, b []string) (names []string) {
	a, b = significant(a), significant(b)
	for _, option := range slices.Concat(a, b) {
		if !slices.Contains(a, option) || !slices.Contains(b, option) {
			names = append(names, optionName(option))
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// optionName returns the name of an option such as "--lr 1" or "lr=1", or "" for positional arguments.
func optionName(option string) string {
	word, _, _ := strings.Cut(option, " ")
	name, _, hasValue := strings.Cut(word, "=")
	if !hasValue && !strings.HasPrefix(name, "-") {
		return ""
	}
	return name
}

// finishedConflict is [experiment.conflict] for a job that has finished.
func (e *experiment) finishedConflict(s *script) string {
	whole := *s
	whole.Part = false
	conflict := e.conflict(&whole)
	if e == nil || s.Accept || !s.Part || s.Element != "" && s.Element != e.Element {
		return conflict
	}
	trained, mark := s.machineMarks()
	switch {
	case slices.Contains(e.Variants, mark):
		return ""
	case slices.ContainsFunc(e.Variants, func(v string) bool { return strings.HasPrefix(v, trained) }):
		if conflict == "" {
			return "this machine had other arguments, and another machine had these"
		}
		return conflict
	case s.Machine == "":
		return conflict
	}
	isShared := func(name string) bool { return !slices.Contains(s.Paths, name) && !slices.Contains(e.PerMachine, name) }
	if !slices.ContainsFunc(differingNames(e.Options, s.Options), isShared) {
		return ""
	}
	return conflict
}
