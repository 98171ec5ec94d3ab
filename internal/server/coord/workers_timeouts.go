package coord

import (
	"fmt"
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/watch"
)

// maxStepTimeouts limits the timeouts that the status lists.
const maxStepTimeouts = 64

// stepTimeout is a worker's report that an application has exceeded timeouts.step.
type stepTimeout struct {
	watch.StepTimeout
	id uint64 // tells the report from a repetition
	at time.Duration
}

// noteTimeout records such a report. The worker itself gives up the application's ranks.
func (ws *workerSet) noteTimeout(m *wire.Message, now time.Duration) {
	repeated := slices.ContainsFunc(ws.timeouts, func(t stepTimeout) bool { return t.id == m.Seq })
	valid := m.Value > 0 && m.Value < 1e9
	if repeated || !valid {
		return
	}
	t := watch.StepTimeout{Worker: m.Worker, Step: m.Step, Rank: int(m.Rank), Seconds: m.Value}
	if m.Text != m.Worker { // Several processes share the worker.
		t.Worker += fmt.Sprintf(" (%.80q)", m.Text)
	}
	kept := ws.timeouts[max(0, len(ws.timeouts)+1-maxStepTimeouts):]
	ws.timeouts = append(kept, stepTimeout{t, m.Seq, now})
	ws.note("%v", t)
}

// stepTimeouts returns the latest timeouts for the status.
func (ws *workerSet) stepTimeouts(now time.Duration) (all []watch.StepTimeout) {
	for _, t := range ws.timeouts {
		t.Ago = (now - t.at).Seconds()
		all = append(all, t.StepTimeout)
	}
	return all
}
