package node

import (
	"bytes"
	"errors"
	"log/slog"
	"testing"

	"tributary/checkpoint"
	"tributary/comm"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/core/snapshot"
)

func TestCopyOfAHandover(t *testing.T) {
	broker := comm.NewMemory()
	server := func(name string) *transfers {
		conn := broker.Connect(name)
		t.Cleanup(func() { noError(t, conn.Close()) })
		x := newTransfers(&jobRun{node: &Node{opts: Options{Name: name, Control: conn, Data: conn}},
			rec: &protocol.Job{Name: "j"}, pipe: &protocol.Plan{}, log: slog.New(slog.DiscardHandler)})
		_, err := conn.Subscribe(comm.FilesSubject("j", name, "*"), x.handle)
		noError(t, err)
		return x
	}
	holder, receiver := server("a"), server("b")
	p := ledger.Part{Cut: ledger.CheckpointID{Timeline: 1, Step: 7}, Shard: 2}
	holder.copies.expect(t.Context(), p)
	if _, err := receiver.fetchCopy(t.Context(), p, "a"); err == nil {
		t.Error("a copy arrives before it exists")
	}

	whole := checkpoint.Encode([]snapshot.Section{{Name: "params", F32: make([]float32, checkpoint.PieceLen)}})
	holder.copies.fill(p, whole)
	if got, err := receiver.fetchCopy(t.Context(), p, "a"); err != nil || !bytes.Equal(got, whole) {
		t.Errorf("%d of %d bytes arrive: %v", len(got), len(whole), err)
	}
	whole[len(whole)/2] ^= 1
	if _, err := receiver.fetchCopy(t.Context(), p, "a"); !errors.Is(err, checkpoint.ErrCorrupt) {
		t.Errorf("a damaged copy gives %v", err)
	}

	held := holder.job.node.states.Load()
	holder.copies.drop(func(ledger.Part) bool { return true })
	if left := holder.job.node.states.Load(); held != int64(len(whole)) || left != 0 {
		t.Errorf("the copy counts as %d bytes, and as %d after it is dropped", held, left)
	}
}
