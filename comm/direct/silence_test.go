package direct

import (
	"io"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"tributary/comm"
	"tributary/internal/test/bubble"
)

// A client that was cut off is not taken for a listener: what is for it must go
// through the broker. One that only answers stays.
func TestSilentClient(t *testing.T) {
	for name, answers := range map[string]bool{"silent": false, "answers": true} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				broker := comm.NewMemory()
				e := &Endpoint{opts: EndpointOptions{Logger: slog.New(slog.DiscardHandler)}, port: broker.Port(), links: map[*link]struct{}{}}
				near, far := net.Pipe()
				ended := make(chan struct{})
				go func() { e.serve(far); close(ended) }()
				go io.Copy(io.Discard, near) // ends with the pipe
				io.WriteString(near, "CONNECT {}\r\nSUB x 1\r\n")
				for range 5 {
					time.Sleep(silence / 2)
					if answers {
						io.WriteString(near, "PONG\r\n")
					}
				}
				synctest.Wait()
				f := comm.NewFrame()
				if n := e.port.Publish("x", f); (n == 1) != answers {
					t.Errorf("%d listeners after %v", n, 5*silence/2)
				}
				f.Release()
				near.Close()
				<-ended
			})
		})
	}
}
