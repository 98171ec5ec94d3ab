package follow

import (
	"context"
	"time"

	"tributary/internal/core/watch"
)

// reportEvery is the interval between two lines about a long operation, and the time before the first one.
const reportEvery = 2 * time.Second

// Patience is the context of an operation whose duration grows with the size of the model. It ends with
// [context.DeadlineExceeded] only when the operation has made no progress for its timeout.
type Patience struct {
	context.Context
	cancel  context.CancelCauseFunc
	timer   *time.Timer
	timeout time.Duration
	print   func(string)
	printed time.Time
	last    string
}

// NewPatience returns a Patience that passes lines about the progress to print. The caller must call [Patience.End].
func NewPatience(ctx context.Context, timeout time.Duration, print func(string)) *Patience {
	p := &Patience{timeout: timeout, print: print, printed: time.Now()}
	p.Context, p.cancel = context.WithCancelCause(ctx)
	p.timer = time.AfterFunc(timeout, func() { p.cancel(context.DeadlineExceeded) })
	return p
}

// Err returns the reason why the context has ended, or nil.
func (p *Patience) Err() error {
	err := p.Context.Err()
	if err != nil && context.Cause(p.Context) == context.DeadlineExceeded {
		return context.DeadlineExceeded
	}
	return err
}

// End releases the context.
func (p *Patience) End() {
	p.timer.Stop()
	p.cancel(nil)
}

// Advance reports progress; text describes the operation's state. If text differs from the previous call's, the timeout
// restarts, and text is printed unless a line was printed recently. Only one goroutine may call Advance.
func (p *Patience) Advance(text string) {
	if text == p.last {
		return
	}
	p.last = text
	if p.timer.Reset(p.timeout); time.Since(p.printed) >= reportEvery {
		p.printed = time.Now()
		p.print(text)
	}
}

// Status calls [Patience.Advance] if the job with status s is reading or writing a large checkpoint.
func (p *Patience) Status(s *watch.Status) {
	if w := s.WaitingFor; w.Progressing() {
		p.Advance("waiting for " + w.String())
	}
}
