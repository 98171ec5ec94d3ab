package node

import (
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"tributary/checkpoint"
	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/test/bubble"
)

type discardAt struct{}

func (discardAt) WriteAt(b []byte, _ int64) (int, error) { return len(b), nil }

// The holder's link carries one piece at a time, in virtual time.
func TestCopyOverSlowLink(t *testing.T) {
	const pieces = 20
	for _, c := range []struct{ megabits, files int32 }{{1, 1}, {2, 1}, {8, 1}, {2, 6}, {8, 16}} {
		megabits := time.Duration(c.megabits)
		bubble.Test(t, func(t *testing.T) {
			broker := comm.NewMemory()
			server := func(name string) (*transfers, comm.Conn) {
				conn := broker.Connect(name)
				t.Cleanup(func() { noError(t, conn.Close()) })
				return newTransfers(&jobRun{node: &Node{opts: Options{Name: name, Control: conn}},
					rec: &protocol.Job{Name: "j"}, pipe: &protocol.Plan{}, log: slog.New(slog.DiscardHandler)}), conn
			}
			holder, out := server("a")
			receiver, in := server("b")
			_, err := in.Subscribe(comm.FilesSubject("j", "b", "a"), receiver.handle)
			noError(t, err)
			var sent atomic.Int32
			link, err := out.Subscribe(comm.FilesSubject("j", "a", "b"), func(_ string, m *wire.Message) {
				defer m.Release()
				if m.At > pieces*checkpoint.PieceLen {
					holder.send(out, "b", wire.Header{Kind: wire.Piece, Seq: m.Seq, Code: wire.ErrGone}, nil)
					return
				}
				<-time.After(8 * checkpoint.PieceLen * time.Microsecond / megabits)
				h := wire.Header{Kind: wire.Piece, Seq: m.Seq}
				wire.FileRange{Offset: m.At, FileSize: pieces * checkpoint.PieceLen}.Put(&h)
				sent.Add(1)
				holder.send(out, "b", h, make([]byte, checkpoint.PieceLen))
			})
			noError(t, err)
			var copies errgroup.Group
			for range c.files {
				copies.Go(func() error { return receiver.copy(t.Context(), discardAt{}, ledger.Part{}, "a") })
			}
			err = copies.Wait()
			<-time.After(time.Hour) // The link sends what was asked for twice.
			if err != nil || sent.Load() != c.files*pieces {
				t.Errorf("%d Mbit/s: %d pieces were sent for %d: %v", megabits, sent.Load(), c.files*pieces, err)
			}

			noError(t, link.Unsubscribe())
			began := time.Now()
			if err := receiver.copy(t.Context(), discardAt{}, ledger.Part{}, "a"); err == nil || time.Since(began) > 7*time.Second {
				t.Errorf("the next copy from a silent server ends after %v with %v", time.Since(began), err)
			}
		})
	}
}
