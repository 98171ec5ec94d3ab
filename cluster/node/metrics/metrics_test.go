package metrics

import (
	"log/slog"
	"strings"
	"testing"

	"tributary/protocol"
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
