package training

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
)

// script describes how the parent was started, so that a second experiment does not take the job of the first.
type script struct {
	// Options holds the command-line options, each with its values and without secrets.
	Options []string `json:"options"`
	forms   storedForms
	steps   uint64   // the length that it asks for, or 0
	masked  []string // the options as releases 0.4.0 to 0.10.0 stored them, whose variants are digests of these
	// Released holds the options as release 0.3.0 stored them. They are only compared with what it has stored.
	Released []string `json:"released"`
	// Launch identifies the processes that were started together. It is empty for a process without a launcher.
	Launch string `json:"launch"`
	// Task tells apart those processes of a launch that can have different options.
	Task   string `json:"task"`
	Accept bool   `json:"accept"` // The user has said that other options are the same experiment.
	Advice string `json:"advice"` // A refusal includes this text, which depends on the launcher.
	// JoinAdvice replaces Advice while the job is being trained.
	JoinAdvice string `json:"join_advice"`
	// ResumeAdvice replaces Advice for an unfinished job that nobody trains.
	ResumeAdvice string `json:"resume_advice"`
	// Part says that the launcher has declared itself a part of a larger job, whose data may lie at other paths.
	Part bool `json:"part"`
	// Machine identifies the launcher's machine, unless that runs the whole cluster. Paths names the options whose values are paths.
	Machine string   `json:"machine"`
	Paths   []string `json:"paths"`
	// Element is the script's index in a scheduler's job array, or "".
	Element string `json:"element"`
}

// runningAdvice returns the advice for a job that is being trained.
func (s *script) runningAdvice() string { return cmp.Or(s.JoinAdvice, s.Advice) }

// experiment is what a job stores about the launch that trained it last.
type experiment struct {
	// These four fields describe the first process of the launch.
	Options []string `json:"options"`
	Launch  string   `json:"launch,omitempty"`
	Task    string   `json:"task,omitempty"`
	Element string   `json:"element,omitempty"`
	// Variants has the digests of each other set of options that the launch's processes had, and of its significant part.
	// It also has each machine's [script.machineMarks].
	Variants []string `json:"variants,omitempty"`
	// PerMachine names the options in which those processes differed.
	PerMachine []string `json:"per_machine,omitempty"`

	// Steps is the job's length in that launch. Releases before 0.11.0 did not store it.
	Steps uint64 `json:"steps,omitempty"`

	forms    storedForms
	released bool // Release 0.3.0 stored the options.
}

const (
	maxVariants  = 8192
	shownOptions = 3 // A message names this many options of each side.
)

// optionsDigest returns a digest that does not depend on the order of the options.
func optionsDigest(options []string) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q", slices.Compact(slices.Sorted(slices.Values(options)))))
	return fmt.Sprintf("%x", sum[:8])
}

// difference returns a phrase that names the options in which the script differs from the experiment. It is empty if
// some process of the experiment had the script's options, or if e is nil.
func (e *experiment) difference(s *script) string {
	return e.compare(s, func(all []string) []string { return all })
}

// conflict is like [experiment.difference], but is empty unless the script is likely to be another experiment.
func (e *experiment) conflict(s *script) string {
	if e == nil || s.Accept {
		return ""
	}
	if otherElement := s.Element != "" && s.Element != e.Element; s.Part && !otherElement {
		return ""
	}
	if e.difference(s) == "" {
		return ""
	}
	return e.compare(s, significant)
}

// compare returns the difference in those options that the function counted returns.
func (e *experiment) compare(s *script, counted func([]string) []string) string {
	if e == nil {
		return ""
	}
	had, given := counted(e.Options), counted(s.Options)
	if e.released {
		given = counted(s.Released)
	}
	if digest := optionsDigest(given); digest == optionsDigest(had) || slices.Contains(e.Variants, digest) {
		return ""
	}
	if s.masked != nil && slices.Contains(e.Variants, optionsDigest(counted(s.masked))) {
		return ""
	}
	return fmt.Sprintf("it had %s where this run has %s", listMissing(had, given, e.forms), listMissing(given, had, s.forms))
}

// listMissing lists the options that others lacks.
func listMissing(options, others []string, forms storedForms) string {
	own := slices.DeleteFunc(slices.Clone(options), func(option string) bool { return slices.Contains(others, option) })
	for i, key := range own {
		own[i] = forms.of(key)
	}
	if len(own) > shownOptions {
		own = append(own[:shownOptions], "…")
	}
	return cmp.Or(strings.Join(own, " "), "nothing")
}

// hasSibling reports whether the script is another task of the experiment's launch, and so may have other options.
func (e *experiment) hasSibling(s *script) bool {
	return e != nil && s.Launch != "" && e.Launch == s.Launch && e.Task != s.Task
}

// after returns the experiment once the script has joined the job, or nil if it stays as it is. together says that the
// script trains beside live processes of the experiment.
func (e *experiment) after(s *script, together bool) *experiment {
	differs := e.difference(s) != ""
	if e == nil || e.released || differs && !together && !e.hasSibling(s) {
		first := &experiment{Options: s.Options, Launch: s.Launch, Task: s.Task, Element: s.Element}
		return cmp.Or(first.withMachine(s), first)
	}
	if !differs {
		return e.withMachine(s)
	}
	next := *e
	next.Variants = append(slices.Clone(e.Variants[max(0, len(e.Variants)+2-maxVariants):]),
		optionsDigest(s.Options), optionsDigest(significant(s.Options)))
	next.PerMachine = slices.Compact(slices.Sorted(slices.Values(slices.Concat(e.PerMachine, differingNames(e.Options, s.Options)))))
	return cmp.Or(next.withMachine(s), &next)
}
