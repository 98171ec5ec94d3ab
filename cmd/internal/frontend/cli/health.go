package cli

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"time"

	"tributary/internal/base/private"
)

// sockets returns the two possible paths of the Unix socket on which the process with the data folder dir answers
// health checks. The first is in dir: unlike a port, it cannot be taken over by an unrelated process. The second, in
// the temporary directory, is used if the first exceeds 100 bytes or is on a network drive without sockets.
func sockets(dir string) []string {
	return []string{filepath.Join(dir, "health.sock"), filepath.Join(os.TempDir(), fmt.Sprintf("tributary-%x.sock", sha256.Sum224([]byte(dir))))}
}

// ServeHealth answers [AskHealth] until ctx ends. For each request it calls state, which returns nil if the process is
// ready. ServeHealth fails if another process already answers for dir. If it cannot open a socket for another reason,
// it only logs a warning.
func ServeHealth(ctx context.Context, dir string, log *slog.Logger, state func() error) error {
	if err := private.MakeDir(dir); err != nil {
		return fmt.Errorf("health: %w", err)
	}
	l, err := listen(dir)
	if errors.Is(err, errTaken) {
		return err
	}
	if err != nil {
		log.Warn("tributary health will not reach this process", "err", err)
		<-ctx.Done()
		return nil
	}
	defer context.AfterFunc(ctx, func() { l.Close() })() // Closing the listener unblocks Accept.
	for {
		c, err := l.Accept()
		if ctx.Err() != nil {
			return nil
		}
		if err != nil { // The error may be temporary, such as too many open files.
			log.Warn("health", "err", err)
			select {
			case <-time.After(time.Second):
			case <-ctx.Done():
			}
			continue
		}
		text := "ok"
		if err := state(); err != nil {
			text = err.Error()
		}
		c.SetDeadline(time.Now().Add(time.Second)) // A client that does not read must not block this loop.
		io.WriteString(c, text)
		c.Close()
	}
}

var errTaken = errors.New("another process keeps its data there; choose another --dir")

// listen opens the first of the health sockets for dir that can be opened.
func listen(dir string) (net.Listener, error) {
	var errs []error
	for _, name := range sockets(dir) {
		if c, err := net.Dial("unix", name); err == nil {
			c.Close()
			return nil, fmt.Errorf("%s: %w", dir, errTaken)
		}
		os.Remove(name) // A killed process leaves its socket behind. If it cannot be removed, Listen reports the error.
		l, err := net.Listen("unix", name)
		if err == nil {
			return l, nil
		}
		errs = append(errs, err)
	}
	return nil, errors.Join(errs...)
}

// AskHealth returns nil if the process that keeps its data in dir is ready, and otherwise the reason why it is not.
func AskHealth(dir string) error {
	for _, name := range sockets(dir) {
		c, err := net.DialTimeout("unix", name, time.Second)
		if errors.Is(err, fs.ErrPermission) {
			return fmt.Errorf("the process in %s answers only its own user: %w", dir, err)
		}
		if err == nil {
			return hear(c, dir)
		}
	}
	return fmt.Errorf("no broker or parameter server runs in %s", dir)
}

func hear(c net.Conn, dir string) error {
	defer c.Close()
	c.SetDeadline(time.Now().Add(2 * time.Second))
	text, err := io.ReadAll(c)
	switch {
	case err != nil || len(text) == 0:
		return fmt.Errorf("the process in %s does not answer", dir)
	case string(text) != "ok":
		return errors.New(string(text))
	}
	return nil
}
