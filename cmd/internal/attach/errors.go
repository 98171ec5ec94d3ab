package attach

import (
	"cmp"
	"errors"
	"fmt"

	"tributary/client"
	"tributary/comm/wire"
	"tributary/job"
	"tributary/optim"
)

// errorClass classifies this package's errors for [errors.Is], without adding to their text.
type errorClass string

const (
	errUsage     errorClass = "the request is invalid"
	errOther     errorClass = "a different job has this name"
	errOtherFile errorClass = "the learner's file belongs to another job"
	errLeaving   errorClass = "the launcher is leaving"
)

// Error implements error.
func (c errorClass) Error() string { return string(c) }

// wrap returns an error of class c with the text of err.
func (c errorClass) wrap(err error) error { return classified{err, c} }

// errorf is like [fmt.Errorf], and returns an error of class c.
func (c errorClass) errorf(format string, args ...any) error {
	return c.wrap(fmt.Errorf(format, args...))
}

type classified struct {
	error
	class errorClass
}

// Unwrap returns the error and its class.
func (e classified) Unwrap() []error { return []error{e.error, e.class} }

// kinds maps errors to the reply's Kind, by which the parent chooses the exception to raise. The first match wins.
var kinds = []struct {
	err  error
	name string
}{
	{client.ErrDone, "done"}, {client.ErrStopped, "stopped"}, {client.ErrHalted, "halted"}, {client.ErrNotMine, "not mine"},
	{client.ErrReplaced, "replaced"}, {wire.ErrNotFinite, "not finite"}, {wire.ErrGone, "gone"}, {errOther, "other job"}, {errUsage, "usage"}, {job.ErrSpec, "usage"},
	{errOtherFile, "other file"}, {client.ErrResubmitted, "other job"}, {client.ErrAmended, "other job"}, {client.ErrPrefixChanged, "halted"},
	{client.ErrRunning, "running"}, {client.ErrOlderServer, "usage"}, {errLeaving, "leaving"},
}

// hints holds the advice that is appended to errors, by kind.
var hints = map[string]string{
	"halted":     "; tributary resume continues the job from its latest checkpoint",
	"not finite": "; with on_bad: null in the job, such a gradient is skipped",
}

// externalHints replace some hints in a job whose workers run the optimizer, which refuses on_bad: null. Its workers
// also push the optimizer's result as a gradient.
var externalHints = map[string]string{
	"not finite": "; the cause is the batch or the optimizer's update: skip such a batch with opt.step(examples=0), or lower the learning rate",
}

// refusal returns the reply that reports err.
func (s *server) refusal(err error) reply {
	var r reply
	for _, k := range kinds {
		if errors.Is(err, k.err) {
			r.Kind = k.name
			break
		}
	}
	hint := hints[r.Kind]
	if s.rule.Rule == optim.External {
		hint = cmp.Or(externalHints[r.Kind], hint)
	}
	r.Error = err.Error() + hint
	if rw := (*client.Rewound)(nil); errors.As(err, &rw) {
		r.Kind, r.work = "rewound", &work{Step: rw.Step}
	}
	return r
}
