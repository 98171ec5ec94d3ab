package follow

import (
	"strings"
	"testing"
	"unicode/utf8"

	"tributary/internal/core/watch"
	"tributary/job"
)

// The progress line never wraps, however narrow the terminal is, and shows as many figures as fit.
func TestProgressFits(t *testing.T) {
	figures := []string{"loss 0.1234", "accuracy not measured yet", "35.1 steps/s", "1994.3 MB/s", "12 min left"}
	for width := range 200 {
		line := fit(width, 0.5, "step 750/1500", figures)
		if n := utf8.RuneCountInString(line); n > width {
			t.Errorf("%d columns in %d: %s", n, width, line)
		}
	}
	if got, want := fit(79, 0.5, "step 750/1500", figures), "step 750/1500 █████░░░░░░  loss 0.1234  accuracy not measured yet  35.1 steps/s"; got != want {
		t.Errorf("80 columns:\n%s\nwant\n%s", got, want)
	}
	if got := fit(199, 1, "step 1500/1500", figures); !strings.HasSuffix(got, "12 min left") || strings.Count(got, "█") != mostBar {
		t.Errorf("200 columns: %s", got)
	}
}

// A search does not report that it waits for running trials, but it reports a lost worker.
func TestTuneWaitsSilently(t *testing.T) {
	for _, alive := range []bool{true, false} {
		var out strings.Builder
		(&Progress{out: &out, search: job.Default()}).verdict(&watch.Status{Timeline: 1, Workers: []watch.Worker{{Name: "w", Alive: alive}},
			WaitingFor: &watch.Wait{Kind: watch.ForWorker, Names: []string{"w"}, Seconds: 60}})
		if (out.Len() == 0) != alive {
			t.Errorf("alive %v: %q", alive, &out)
		}
	}
}
