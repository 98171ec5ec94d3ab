package shell

import "strings"

// Choices lists the values that a flag may have, as in "start, 10 or 20". It uses no "|", because a shell would run a
// pasted command up to there, and so choose the first value.
func Choices(values []string) string {
	last := len(values) - 1
	if last < 1 {
		return strings.Join(values, "")
	}
	return strings.Join(values[:last], ", ") + " or " + values[last]
}
