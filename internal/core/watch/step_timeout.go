package watch

import (
	"fmt"
	"time"
)

// StepTimeout says that an application has held a step for longer than the job's timeouts.step allows.
type StepTimeout struct {
	Worker  string  `json:"worker"`
	Step    uint64  `json:"step"`
	Rank    int     `json:"rank"`
	Seconds float64 `json:"seconds"` // the time that the application was allowed
	Ago     float64 `json:"seconds_ago"`
}

// String describes the timeout in one sentence.
func (t StepTimeout) String() string {
	return fmt.Sprintf("worker %s gave up its ranks: it held step %d of rank %d for %v, the limit of timeouts.step",
		t.Worker, t.Step, t.Rank, time.Duration(t.Seconds*float64(time.Second)))
}
