package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// ErrStopped is returned by a command whose work was cut short by a signal and
// that has saved and said what there is to it. The process then ends with the
// signal's exit code. Commands that only a signal ends, such as servers, return
// nil.
var ErrStopped = errors.New("stopped by a signal")

// sameCtrlC is how long a second Ctrl-C counts as the first one. A terminal, a shell and a wrapper may each forward the
// signal, and the user may press twice.
const sameCtrlC = time.Second

// signalled returns a context that the first SIGINT, SIGTERM or SIGHUP ends, with
// an [ended] as its cause.
func signalled() (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(context.Background())
	signals := make(chan os.Signal, 8)
	// A closed pipe makes writes fail; without SIGPIPE here it would end the process,
	// and `tributary up | tee log` would lose its run with tee.
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM, syscall.SIGPIPE)
	if !signal.Ignored(syscall.SIGHUP) { // as nohup has it
		signal.Notify(signals, syscall.SIGHUP)
	}
	done := make(chan struct{})
	go obey(signals, done, func(s os.Signal) { cancel(ended{s}) }, func() {
		fmt.Fprintln(os.Stderr, "aborted")
		os.Exit(exitAborted)
	})
	ctx = context.WithValue(ctx, failKey{}, func(err error) { cancel(failed{err}) })
	return ctx, func() { signal.Stop(signals); close(done); cancel(nil) }
}

type failKey struct{}

// failed is why a context of signalled ended if not by a signal.
type failed struct{ error }

// Fail ends the command that ctx is of, which then fails with err, whatever it returns.
func Fail(ctx context.Context, err error) {
	if fail, ok := ctx.Value(failKey{}).(func(error)); ok {
		fail(err)
	}
}

// outcome is the error of a command that returned err.
func outcome(ctx context.Context, err error) error {
	if why := (failed{}); errors.As(context.Cause(ctx), &why) {
		return why.error
	}
	return err
}

// obey calls end for the first signal, and abort for a Ctrl-C that comes well after
// it, until done is closed. `timeout` sends two SIGTERMs at once, and service
// managers more of them: these ask for the same again.
func obey(signals <-chan os.Signal, done <-chan struct{}, end func(os.Signal), abort func()) {
	var first time.Time
	for {
		select {
		case s := <-signals:
			switch {
			case s == syscall.SIGPIPE:
			case first.IsZero():
				first = time.Now()
				end(s)
			case s == os.Interrupt && time.Since(first) > sameCtrlC:
				abort()
			}
		case <-done:
			return
		}
	}
}

// ended is why a context of signalled ended.
type ended struct{ by os.Signal }

func (e ended) Error() string { return e.by.String() }

// code is the exit code of a process that a signal ended, as shells count it.
func (e ended) code() int {
	if n, ok := e.by.(syscall.Signal); ok {
		return exitSignal + int(n)
	}
	return exitFailure
}

// exitCode returns the exit code for a command that ended with err, and whether err should be shown to the user.
func exitCode(ctx context.Context, err error) (code int, tell bool) {
	var by ended
	cut := errors.As(context.Cause(ctx), &by)
	var path *os.PathError
	switch {
	case err == nil:
		return exitOK, false
	case errors.Is(err, ErrStopped) && !cut: // the starter of this process wanted it so
		return exitOK, false
	case errors.Is(err, ErrStopped):
		return by.code(), false
	case cut && errors.Is(err, context.Canceled):
		return by.code(), err.Error() != context.Canceled.Error() // which is no news
	case errors.As(err, &path) && path.Path == os.Stdout.Name() && errors.Is(err, syscall.EPIPE):
		return exitSignal + int(syscall.SIGPIPE), false // `tributary predict … | head` has seen enough
	}
	return exitFailure, true
}
