package host

import (
	"strings"
	"testing"
	"time"
)

func TestFitness(t *testing.T) {
	var f Fitness
	for _, step := range []struct {
		what       string
		disk, link Trial
		want       string
	}{
		{"both are slow", Trial{29 * time.Second, 1}, Trial{4 * time.Second, 1}, ""},
		{"the link hangs", Trial{0, 2}, Trial{5 * time.Second, 1}, "link"},
		{"a new socket has sent nothing yet", Trial{0, 3}, Trial{0, 1}, "link"},
		{"the disk hangs too", Trial{30 * time.Second, 3}, Trial{0, 1}, "disk"},
		{"the write returns with an error", Trial{0, 3}, Trial{0, 2}, "disk"},
		{"both have passed", Trial{0, 4}, Trial{0, 2}, ""},
	} {
		if got := f.Observe(step.disk, step.link); !strings.Contains(got, step.want) || step.want == "" && got != "" {
			t.Errorf("%s: %q, want a reason with %q", step.what, got, step.want)
		}
	}
}
