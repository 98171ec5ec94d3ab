package cli

import (
	"context"
	"os"

	"tributary/cmd/internal/bridge/losses"
)

// WorkerLoss is the command `worker loss`. A program in another language starts it as a child to evaluate objectives.
type WorkerLoss struct{}

// Run answers requests on standard input until the parent closes it.
func (c *WorkerLoss) Run(ctx context.Context) error {
	done := make(chan error, 1)
	go func() { done <- losses.Serve(os.Stdin, os.Stdout, Memory()) }() // A goroutine, because ctx cannot interrupt a read of stdin.
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return nil
	}
}
