package training

import (
	"cmp"
	"errors"

	"tributary/cmd/internal/bridge/attach"
	"tributary/internal/client"
	"tributary/optim"
)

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

// explain implements [attach.Service.Explain].
func (s *Session) explain(err error) (advice string, details any) {
	kind := attach.KindOf(err)
	advice = hints[kind]
	if s.rules.rule.Rule == optim.External {
		advice = cmp.Or(externalHints[kind], advice)
	}
	if rw := (*client.Rewound)(nil); errors.As(err, &rw) {
		details = &work{Step: rw.Step}
	}
	return advice, details
}

// noteFailure implements [attach.Service.Failed]. It tells the launcher what a refusal says about the script.
func (s *Session) noteFailure(request any, err error) {
	s.loop.noteNotFinite(request, err)
	if errors.Is(err, client.ErrDone) || errors.Is(err, client.ErrStopped) {
		s.Monitor.NoteEnded()
	}
}
