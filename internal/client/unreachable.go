package client

import (
	"context"
	"fmt"

	"tributary/internal/core/protocol"
)

// unreachable describes the servers whose tensors the broker carries because connecting to them has failed. It returns
// "" if there is none.
func (w *Worker) unreachable() string {
	router, ok := w.opts.Conn.(interface {
		Unreachable(job, worker string) []string
	})
	if !ok {
		return ""
	}
	switch servers := router.Unreachable(w.opts.Job, w.opts.Worker); len(servers) {
	case 0:
		return ""
	case 1:
		return "the server at " + servers[0]
	default:
		return fmt.Sprintf("%d servers, such as the one at %s", len(servers), servers[0])
	}
}

// warnOfUnreachable passes a result of unreachable to the application, on the goroutine of all other warnings.
func (w *Worker) warnOfUnreachable(servers string) {
	text, hint := protocol.UnreachableWarning("this machine", servers)
	_ = w.call(context.Background(), func() { w.warn(text, hint) }) // It fails only if the worker has left.
}
