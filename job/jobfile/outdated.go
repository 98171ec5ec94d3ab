package jobfile

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"tributary/internal/base/reading"
	"tributary/job"
)

// outdated lists the values with which the job file of an earlier run selects rules that only stored jobs have. [Parse]
// and [Combine] drop them, so that such a file starts a job with today's rules. [ParseSaved] keeps them.
var outdated = []struct {
	path string
	is   func(value string) bool
}{
	{"data.reading", below(reading.Current + 1)},
	{"search.version", below(DefaultSearch.Version)},
	{"federated.holdout_by", func(value string) bool { return value == job.ByPosition }},
	{"privacy.large_orders", func(value string) bool { return strings.EqualFold(value, "false") }},
}

// below returns a function that reports whether a value is a version before the given one.
func below(version int) func(string) bool {
	return func(value string) bool {
		n, err := strconv.Atoi(value)
		return err == nil && n >= 0 && n < version
	}
}

// dropOutdated removes the [outdated] values from a normalized file or assignment, and returns them as "path: value".
func dropOutdated(root *yaml.Node) (dropped []string) {
	for _, o := range outdated {
		keys := strings.Split(o.path, ".")
		if value := valueAt(root, keys...); o.is(value) {
			section := nodeAt(root, keys[:len(keys)-1]...)
			at := slices.Index(section.Content, nodeAt(root, keys...))
			section.Content = slices.Delete(section.Content, at-1, at+1)
			dropped = append(dropped, o.path+": "+value)
		}
	}
	return dropped
}

// withoutOutdated returns the normalized file without its [outdated] values, and those values.
func withoutOutdated(file []byte) (root *yaml.Node, dropped []string) {
	root, _ = parseNode(file) // Parse reports the error.
	(&decoder{}).normalize(root)
	return root, dropOutdated(root)
}

// Outdated returns the one line that tells the user which values of a job file and of assignments [Parse] and
// [Combine] ignore. It returns "" if there are none.
func Outdated(file []byte, assignments ...string) string {
	_, dropped := withoutOutdated(file)
	for _, a := range assignments {
		if _, root, err := parseAssignment(a); err == nil {
			(&decoder{}).normalize(root)
			dropped = append(dropped, dropOutdated(root)...)
		}
	}
	if len(dropped) == 0 {
		return ""
	}
	slices.Sort(dropped)
	return fmt.Sprintf("a new job gets today's rules and a stored job keeps its own, so remove what has no effect: %s", strings.Join(slices.Compact(dropped), ", "))
}
