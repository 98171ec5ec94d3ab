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

// ErrStopped is returned by a command that a signal has interrupted, after it has saved and reported its results. The
// process then exits with the signal's exit code. Commands that normally end with a signal, such as servers, return
// nil.
var ErrStopped = errors.New("stopped by a signal")

// sameCtrlC is the time after the first signal during which a Ctrl-C is ignored as a duplicate. A terminal, a shell and
// a wrapper may each forward the signal, and the user may press twice.
const sameCtrlC = time.Second

// signalled returns a context that the first SIGINT, SIGTERM or SIGHUP cancels, with an [ended] as its context.Cause.
func signalled() (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(context.Background())
	signals := make(chan os.Signal, 8)
	// With SIGPIPE in this list, a closed pipe only makes writes fail. Otherwise it would kill the process, and
	// `tributary up | tee log` would lose its run when tee exits.
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM, syscall.SIGPIPE)
	if !signal.Ignored(syscall.SIGHUP) { // Under nohup, SIGHUP must stay ignored.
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

// failed is the context's cancellation cause (see context.Cause) after a call of [Fail].
type failed struct{ error }

// Fail cancels the command to which ctx belongs. The command then fails with err, whatever its Run method returns.
func Fail(ctx context.Context, err error) {
	if fail, ok := ctx.Value(failKey{}).(func(error)); ok {
		fail(err)
	}
}

// outcome returns a command's final error: the error given to [Fail] if there is one, and otherwise err.
func outcome(ctx context.Context, err error) error {
	if why := (failed{}); errors.As(context.Cause(ctx), &why) {
		return why.error
	}
	return err
}

// obey handles signals until done is closed. The first signal calls the callback end, and a later Ctrl-C calls abort.
// Repeated SIGTERMs do not abort, because `timeout` sends two at once and service managers send more.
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

// ended is the context's cancellation cause (see context.Cause) after a signal.
type ended struct{ by os.Signal }

func (e ended) Error() string { return e.by.String() }

// code returns the exit code that shells use for a process that the signal has ended.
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
	case errors.Is(err, ErrStopped) && !cut: // No signal arrived: the parent process asked the command to stop.
		return exitOK, false
	case errors.Is(err, ErrStopped):
		return by.code(), false
	case cut && errors.Is(err, context.Canceled):
		return by.code(), err.Error() != context.Canceled.Error() // Show err only if it says more than "context canceled".
	case errors.As(err, &path) && path.Path == os.Stdout.Name() && errors.Is(err, syscall.EPIPE):
		return exitSignal + int(syscall.SIGPIPE), false // The reader has closed the pipe, as in `tributary predict … | head`.
	}
	return exitFailure, true
}
