package cli

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

// serveHealth answers health requests for dir until the test ends or stop is called.
func serveHealth(t *testing.T, dir string, state func() error) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- ServeHealth(ctx, dir, slog.New(slog.DiscardHandler), state) }()
	for {
		if err := AskHealth(dir); err == nil || !strings.Contains(err.Error(), "no broker") {
			break
		}
		select {
		case err := <-ended:
			t.Fatalf("ServeHealth ended: %v", err)
		default:
		}
	}
	return func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
}

// check compares the answer of tributary health with want. An empty want means that the process is ready.
func check(t *testing.T, dir, want string) {
	t.Helper()
	if err := AskHealth(dir); err == nil && want != "" || err != nil && (want == "" || !strings.Contains(err.Error(), want)) {
		t.Errorf("health of %s: %v, want %q", dir, err, want)
	}
}

func TestHealth(t *testing.T) {
	for name, dir := range map[string]string{"in the folder": t.TempDir(), "a long name": filepath.Join(t.TempDir(), strings.Repeat("long", 40))} {
		t.Run(name, func(t *testing.T) {
			check(t, dir, "no broker or parameter server runs in "+dir)
			var state atomic.Pointer[error]
			stop := serveHealth(t, dir, func() error {
				if err := state.Load(); err != nil {
					return *err
				}
				return nil
			})
			check(t, dir, "")
			why := errors.New("node ps-1 waits for the broker")
			state.Store(&why)
			check(t, dir, why.Error())
			if err := ServeHealth(t.Context(), dir, slog.New(slog.DiscardHandler), nil); !errors.Is(err, errTaken) {
				t.Errorf("a second process in the folder: %v, want %v", err, errTaken)
			}
			check(t, dir, why.Error())
			stop()
			check(t, dir, "no broker or parameter server runs")
		})
	}
}

// A killed process leaves its socket behind.
func TestHealthAfterKill(t *testing.T) {
	dir := t.TempDir()
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: sockets(dir)[0]})
	if err != nil {
		t.Fatal(err)
	}
	l.SetUnlinkOnClose(false)
	l.Close()
	if _, err := os.Stat(sockets(dir)[0]); err != nil {
		t.Fatal(err)
	}
	check(t, dir, "no broker or parameter server runs")
	stop := serveHealth(t, dir, func() error { return nil })
	check(t, dir, "")
	stop()
}

// A process that hangs is not healthy.
func TestHealthOfAHangingProcess(t *testing.T) {
	dir := t.TempDir()
	l, err := net.Listen("unix", sockets(dir)[0])
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	check(t, dir, "does not answer")
}
