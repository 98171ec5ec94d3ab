package metrics

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/core/watch"
	"tributary/internal/test/bubble"
)

// A warning for each lost line would bury the messages that say what blocks the job.
func TestUnwritableFileIsReportedOnce(t *testing.T) {
	var log strings.Builder
	m := New(&protocol.Plan{}, t.TempDir(), slog.New(slog.NewTextHandler(&log, nil)))
	m.Open()
	defer m.events.Close()
	m.file.Close()
	for step := range 10 {
		m.lineLocked(m.file, step)
		m.lineLocked(m.events, step)
	}
	if n := strings.Count(log.String(), "lines are lost"); n != 1 {
		t.Errorf("%d warnings, want one:\n%s", n, &log)
	}
}

// A run that ends before its shards have reported twice still records its speed, once.
func TestShortRunHasARate(t *testing.T) {
	for name, end := range map[string]func(m *Recorder){
		"progress": func(m *Recorder) { m.Progress(2, 150, watch.Finished) },
		"status":   func(m *Recorder) { m.SetStatus(watch.Status{Step: 150, State: watch.Finished}) },
	} {
		bubble.Test(t, func(t *testing.T) {
			m := New(&protocol.Plan{}, t.TempDir(), slog.New(slog.DiscardHandler))
			m.Open()
			defer m.Close()
			m.Decided(&ledger.Decision{Kind: ledger.Begin, Timeline: 2, Step: 100})
			m.Progress(2, 0, watch.Running)
			time.Sleep(time.Second / 4)
			end(m)
			end(m)
			got, err := os.ReadFile(filepath.Join(m.dir, MetricsFile))
			if want := `{"step":150,"steps_per_second":200,"t":0.25,"timeline":2}` + "\n"; string(got) != want {
				t.Errorf("%s: got %q and %v, want %q", name, got, err, want)
			}
		})
	}
}
