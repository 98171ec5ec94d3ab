package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"tributary/internal/test/bubble"
)

func TestObey(t *testing.T) {
	type sent struct {
		after time.Duration
		s     os.Signal
	}
	const us = time.Microsecond
	for name, c := range map[string]struct {
		sent []sent
		want []string
	}{
		"Ctrl-C":                        {[]sent{{0, os.Interrupt}}, []string{"end"}},
		"a closed terminal":             {[]sent{{0, syscall.SIGHUP}}, []string{"end"}},
		"a terminal and a shell":        {[]sent{{0, os.Interrupt}, {us, os.Interrupt}}, []string{"end"}},
		"an impatient user":             {[]sent{{0, os.Interrupt}, {2 * time.Second, os.Interrupt}}, []string{"end", "abort"}},
		"timeout 2h":                    {[]sent{{0, syscall.SIGTERM}, {us, syscall.SIGTERM}}, []string{"end"}},
		"an impatient manager":          {[]sent{{0, syscall.SIGTERM}, {9 * time.Second, syscall.SIGTERM}}, []string{"end"}},
		"a closed pipe":                 {[]sent{{0, syscall.SIGPIPE}}, nil},
		"a closed pipe, then Ctrl-C":    {[]sent{{0, syscall.SIGPIPE}, {time.Hour, os.Interrupt}}, []string{"end"}},
		"Ctrl-C with tee, which closes": {[]sent{{0, os.Interrupt}, {us, syscall.SIGPIPE}, {2 * time.Second, syscall.SIGPIPE}}, []string{"end"}},
	} {
		bubble.Test(t, func(t *testing.T) {
			var got []string
			signals, done := make(chan os.Signal, 8), make(chan struct{})
			go obey(signals, done, func(os.Signal) { got = append(got, "end") }, func() { got = append(got, "abort") })
			for _, x := range c.sent {
				time.Sleep(x.after)
				signals <- x.s
				synctest.Wait()
			}
			close(done)
			synctest.Wait()
			if !slices.Equal(got, c.want) {
				t.Errorf("%s: got %v, want %v", name, got, c.want)
			}
		})
	}
}

func TestExitCode(t *testing.T) {
	stdout := &os.PathError{Op: "write", Path: "/dev/stdout", Err: syscall.EPIPE}
	for _, c := range []struct {
		by   os.Signal
		err  error
		code int
		tell bool
	}{
		{nil, nil, 0, false},
		{syscall.SIGTERM, nil, 0, false}, // a server, or a run that had just finished
		{os.Interrupt, ErrStopped, 130, false},
		{syscall.SIGTERM, ErrStopped, 143, false},
		{syscall.SIGHUP, ErrStopped, 129, false},
		{nil, ErrStopped, 0, false}, // at the end of standard input
		{os.Interrupt, fmt.Errorf("the job goes on: %w", context.Canceled), 130, true},
		{os.Interrupt, errors.New("disk full"), 1, true},
		{nil, fmt.Errorf("rows: %w", stdout), 141, false},
		{nil, fmt.Errorf("broker: %w", syscall.EPIPE), 1, true},
	} {
		ctx, cancel := context.WithCancelCause(t.Context())
		if c.by != nil {
			cancel(ended{c.by})
		}
		if code, tell := exitCode(ctx, c.err); code != c.code || tell != c.tell {
			t.Errorf("%v after %v: got %d, %v, want %d, %v", c.err, c.by, code, tell, c.code, c.tell)
		}
		cancel(nil)
	}
}
