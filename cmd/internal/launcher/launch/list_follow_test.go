package launch

import (
	"testing"

	"tributary/cmd/internal/launcher/machines"
)

func TestWithNamesLeavesPaths(t *testing.T) {
	for text, want := range map[string]string{
		"ps-1 is replaced (alive: ps-2, ps-3).":        "ps-1 on a is replaced (alive: ps-2 on b, ps-3).",
		"cluster/ps-2/fit has no copy: start ps-1.":    "cluster/ps-2/fit has no copy: start ps-1 on a.",
		"ps-1/fit, cluster/ps-2, my-ps-1 and ps-1-old": "ps-1/fit, cluster/ps-2, my-ps-1 and ps-1-old",
	} {
		if got := withNames(text, machines.List{"a", "b"}); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
