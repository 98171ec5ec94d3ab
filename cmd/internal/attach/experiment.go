package attach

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
	// Released holds the options as release 0.3.0 stored them. They are only compared with what it has stored.
	Released []string `json:"released"`
	// Launch identifies the processes that were started together. It is empty for a process without a launcher.
	Launch string `json:"launch"`
	// Task tells apart those processes of a launch that can have different options.
	Task   string `json:"task"`
	Accept bool   `json:"accept"` // The user has said that other options are the same experiment.
	Advice string `json:"advice"` // A refusal includes this text, which depends on the launcher.
}

// experiment is what a job stores about the launch that trained it last.
type experiment struct {
	// These three fields describe the first process of the launch.
	Options []string `json:"options"`
	Launch  string   `json:"launch,omitempty"`
	Task    string   `json:"task,omitempty"`
	// Variants has a digest for each other set of options that the launch's processes had.
	Variants []string `json:"variants,omitempty"`

	released bool // Release 0.3.0 stored the options.
}

const (
	maxVariants  = 4096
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
	if e == nil {
		return ""
	}
	given := s.Options
	if e.released {
		given = s.Released
	}
	if digest := optionsDigest(given); digest == optionsDigest(e.Options) || slices.Contains(e.Variants, digest) {
		return ""
	}
	return fmt.Sprintf("it had %s where this run has %s", listMissing(e.Options, given), listMissing(given, e.Options))
}

// listMissing lists the options that others lacks.
func listMissing(options, others []string) string {
	own := slices.DeleteFunc(slices.Clone(options), func(option string) bool { return slices.Contains(others, option) })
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
		return &experiment{Options: s.Options, Launch: s.Launch, Task: s.Task}
	}
	if !differs {
		return nil
	}
	next := *e
	next.Variants = append(slices.Clone(e.Variants[max(0, len(e.Variants)+1-maxVariants):]), optionsDigest(s.Options))
	return &next
}
