package cli

import "tributary/comm/trace"

// Trace holds the flags that make a process log the events of its tensors, for `tributary bench step --trace`.
type Trace struct {
	TraceLog  string `help:"File for a trace of tensor events." hidden:"" placeholder:"FILE"`
	TraceFrom uint64 `help:"First step to trace." hidden:""`
	TraceTo   uint64 `help:"Step at which tracing stops." hidden:""`
}

// Open starts the trace. Without --trace-log it returns a nil log, which records nothing.
func (t Trace) Open() (*trace.Log, error) {
	if t.TraceLog == "" {
		return nil, nil
	}
	return trace.Create(t.TraceLog, t.TraceFrom, t.TraceTo)
}
