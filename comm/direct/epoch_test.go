package direct

import (
	"io"
	"log/slog"
	"net"
	"testing"
	"time"

	"tributary/comm"
	"tributary/comm/wire"
)

// A worker that computes may learn the promoted server's address before it sends anything under the new epoch. That
// message then aborts the connection to the failed server, and not the healthy one.
func TestAddressBeforeEpoch(t *testing.T) {
	r := NewRouter(comm.NewMemory().Connect("worker"), Client{Name: "w"}, slog.New(slog.DiscardHandler))
	defer r.Close()
	subject := comm.ShardSubject("j", 0, "w")
	at, _ := owner(subject)
	send := func(epoch uint64) {
		if _, err := r.way(subject, &wire.Header{Kind: wire.AskPush, Timeline: 1, Epoch: epoch}); err != nil {
			t.Fatal(err)
		}
	}
	answer := func(epoch uint64, address string) (isAborted func() bool) {
		socket, _ := net.Pipe()
		n := newNode()
		n.busy = true
		n.access[at.member] = ""
		n.subs = &Conn{link: &link{nc: socket}}
		r.nodes[r.nodeKey(address, "")] = n
		r.learn(at, epoch, address, "", 1)
		return func() bool { return socket.SetDeadline(time.Time{}) == io.ErrClosedPipe }
	}
	send(1)
	failed := answer(1, "failed")
	promoted := answer(2, "promoted")
	send(2)
	if !failed() || promoted() {
		t.Errorf("aborted: the failed server's connection %v, the promoted one's %v", failed(), promoted())
	}
	r.noteHandover(at, 3)
	returned := answer(3, "returned")
	send(3)
	if promoted() || returned() {
		t.Error("a handover has aborted the connection to a healthy server")
	}
}
