package sitelink

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
)

// ErrNameTaken says that a script serves a job of that name.
var ErrNameTaken = errors.New("another run_server has this name")

// claimSubject returns the subject on which scripts announce that they serve a job. Sites cannot use it.
func claimSubject(job string) string { return "tb." + job + ".script" }

// IsServed reports whether a script serves the job. If none has subscribed, the broker says so at once.
func IsServed(ctx context.Context, nc *nats.Conn, job string) bool {
	ctx, cancel := context.WithTimeout(ctx, quietAfter)
	defer cancel()
	_, err := nc.RequestWithContext(ctx, claimSubject(job), nil)
	return err == nil
}

// Claim reserves a job's name for this script until ctx ends, or returns [ErrNameTaken].
//
// Two scripts can both get the name if they start at the same time, or while one is cut off. So each repeats its claim,
// and the one that has started later calls lost when it hears the other.
func Claim(ctx context.Context, nc *nats.Conn, job string, lost func()) error {
	if IsServed(ctx, nc, job) {
		return ErrNameTaken
	}
	own := fmt.Sprintf("%020d %016x", time.Now().UnixNano(), newNonce())
	sub, err := nc.Subscribe(claimSubject(job), func(m *nats.Msg) {
		if m.Reply != "" {
			_ = m.Respond(nil) // If this is lost, the repeated claims decide.
		} else if string(m.Data) < own {
			lost()
		}
	})
	if err != nil {
		return err
	}
	go func() {
		defer sub.Unsubscribe() // It fails only if the connection has ended.
		ticker := time.NewTicker(2 * beatEvery)
		defer ticker.Stop()
		for {
			_ = nc.Publish(claimSubject(job), []byte(own)) // It is repeated.
			select {
			case <-ticker.C:
			case <-ctx.Done():
				return
			}
		}
	}()
	return nil
}
