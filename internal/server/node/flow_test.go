package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/client"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/core/snapshot"
	"tributary/internal/server/ctl"
	"tributary/internal/server/store"
	"tributary/internal/test/bubble"
	"tributary/job"
	"tributary/layout"
)

// checkpointPath prepares a transfer of n pieces over a link. The side that paces the transfer is the real one, and the
// other side makes up its bytes.
type checkpointPath func(t *testing.T, l *virtualLink, n int) (move func() error)

// onAllPaths runs test in virtual time for each way in which checkpoint bytes travel.
func onAllPaths(t *testing.T, name string, test func(*testing.T, checkpointPath)) {
	for way, path := range map[string]checkpointPath{"upload": uploadPath, "backup": backupPath, "export": exportPath, "copy": copyPath} {
		t.Run(name+"/"+way, func(t *testing.T) { bubble.Test(t, func(t *testing.T) { test(t, path) }) })
	}
}

func TestCheckpointsFillEveryLink(t *testing.T) {
	const memoryBound = 32 << 20
	for _, megabits := range []float64{0.1, 1, 10, 100, 1000} {
		for _, roundTrip := range []time.Duration{time.Millisecond, 20 * time.Millisecond, 200 * time.Millisecond} {
			onAllPaths(t, fmt.Sprintf("%v Mbit, %v", megabits, roundTrip), func(t *testing.T, path checkpointPath) {
				l := &virtualLink{megabits: megabits, roundTrip: roundTrip}
				piece := l.needs(checkpoint.PieceLen)
				n := 4 + int(10*roundTrip/piece)
				move := path(t, l, n)
				began := time.Now()
				noError(t, move())
				share := float64(n) * piece.Seconds() / time.Since(began).Seconds()
				t.Logf("%d pieces get %.2f of the rate, with %d bytes in flight and a queue of %v", n, share, l.most, l.longest)
				if l.pieces != n || share < 0.5 || l.most > memoryBound {
					t.Errorf("%d pieces were sent; want each once, half of the rate, and at most %d bytes in flight", l.pieces, memoryBound)
				}
				if most := piece*11/10 + min(max(250*time.Millisecond, 3*roundTrip), 2*(piece+roundTrip)+10*time.Millisecond); l.longest > most {
					t.Errorf("a heartbeat waits longer than %v", most)
				}
			})
		}
	}
}

func TestOnlyLostPiecesAreRepeated(t *testing.T) {
	const n = 10
	lost := []int{1, 2, 6, 7, 14}
	for _, megabits := range []float64{0.1, 100} {
		onAllPaths(t, fmt.Sprint(megabits), func(t *testing.T, path checkpointPath) {
			l := &virtualLink{megabits: megabits, roundTrip: 50 * time.Millisecond, loses: func(i int) bool { return slices.Contains(lost, i) }}
			if err := path(t, l, n)(); err != nil || l.pieces != n+len(lost) {
				t.Errorf("%d pieces were sent, want %d: %v", l.pieces, n+len(lost), err)
			}
		})
	}
}

func TestTransfersEndAfterSilence(t *testing.T) {
	for name, fault := range map[string]func(*virtualLink){
		"dead server":             func(l *virtualLink) { l.diesAt = 3 },
		"large messages are lost": func(l *virtualLink) { l.loses = func(i int) bool { return i >= 3 } },
	} {
		onAllPaths(t, name, func(t *testing.T, path checkpointPath) {
			l := &virtualLink{megabits: 100, roundTrip: time.Millisecond}
			fault(l)
			move := path(t, l, 8)
			began := time.Now()
			err := move()
			most := 31 * time.Second
			if l.diesAt == 0 {
				most = 3 * time.Minute
			}
			if took := time.Since(began); err == nil || !strings.Contains(err.Error(), "does not answer") || took < 5*time.Second || took > most {
				t.Errorf("the transfer ends after %v with %v", took, err)
			}
		})
	}
}

// storeWithServer returns a store that lists the server a.
func storeWithServer(t *testing.T) authority.Authority {
	h := &hall{t: t, dial: comm.NewMemory().Connect, auth: authority.NewMemory(nil), dir: t.TempDir()}
	_, stop := h.start("a")
	defer stop()
	lease, err := h.auth.Get(t.Context(), store.NodePrefix+"a")
	noError(t, err)
	a := authority.NewMemory(nil)
	_, err = a.Lease(t.Context(), lease.Key, lease.Value, time.Hour)
	noError(t, err)
	return a
}

type zeros struct{}

func (zeros) ReadAt(b []byte, _ int64) (int, error) {
	clear(b)
	return len(b), nil
}

func uploadPath(t *testing.T, l *virtualLink, n int) func() error {
	s := job.Default()
	s.Name, s.Shards, s.Servers, s.Workers, s.MemoryBudget = "j", 1, 1, 1, 8<<30
	s.Model = job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{n * checkpoint.PieceLen / 4}}}}
	s.Data = job.Data{Name: "none"}
	first := &admin.First{Params: zeros{}, Ask: func(ctx context.Context, _, _ string, req []byte, out any) error {
		if sealed, ok := out.(*ctl.PartSealed); ok {
			sealed.Whole = true
		}
		_, piece, _ := bytes.Cut(req, []byte{'\n'})
		return l.await(ctx, len(piece))
	}}
	a := storeWithServer(t)
	return func() error {
		_, err := admin.SubmitFrom(t.Context(), a, job.NewRecord(s, nil), first)
		return err
	}
}

// openOver opens a checkpoint whose file has n sections of one piece each.
func openOver(t *testing.T, l *virtualLink, n int) *admin.Checkpoint {
	piece := checkpoint.Encode([]snapshot.Section{{Raw: make([]byte, checkpoint.PieceLen)}})
	ask := func(ctx context.Context, _, what string, _ []byte, out any) error {
		switch out := out.(type) {
		case *[]ctl.HeldFile:
			*out = []ctl.HeldFile{{Size: int64(n) * checkpoint.PieceLen}}
		case *ctl.FileIndex:
			out.Sections = slices.Repeat([]checkpoint.Entry{{Bytes: checkpoint.PieceLen}}, n)
		case *ctl.Binary:
			*out = piece
			return l.await(ctx, checkpoint.PieceLen)
		}
		if what == "file-read" {
			return l.await(ctx, 0)
		}
		return nil
	}
	h := &hall{t: t, dial: comm.NewMemory().Connect, auth: authority.NewMemory(nil), dir: t.TempDir()}
	_, stop := h.start("a")
	defer stop()
	h.submit("j", 1, func(s *job.Spec) { s.Shards = 1 })
	if err := h.train("w"); !errors.Is(err, client.ErrDone) {
		t.Fatal(err)
	}
	c := &admin.Checkpoint{Ask: ask, Record: h.rec, Plan: h.pipe, Wait: 30 * time.Second, Progress: func(string) {}}
	h.await("the checkpoint opens", func() bool { return c.Open(t.Context(), h.auth) == nil })
	t.Cleanup(c.Close)
	return c
}

func backupPath(t *testing.T, l *virtualLink, n int) func() error {
	c := openOver(t, l, n)
	return func() error { return c.Copy(t.Context(), 0, io.Discard) }
}

func exportPath(t *testing.T, l *virtualLink, n int) func() error {
	r := openOver(t, l, n).NewSectionReader(t.Context(), nil)
	t.Cleanup(r.Close)
	var all []*admin.PendingSection
	for entry := range n {
		all = append(all, r.Request(0, entry))
	}
	return func() (err error) {
		for i := 0; i < n && err == nil; i++ {
			_, err = all[i].Wait()
			all[i] = nil
		}
		return err
	}
}

func copyPath(t *testing.T, l *virtualLink, n int) func() error {
	conn := comm.NewMemory().Connect("b")
	t.Cleanup(func() { noError(t, conn.Close()) })
	receiver := newTransfers(&jobRun{node: &Node{opts: Options{Name: "b", Control: conn}},
		rec: &protocol.Job{Name: "j"}, pipe: &protocol.Plan{}, log: slog.New(slog.DiscardHandler)})
	receiver.isFit = func(string) bool { return l.diesAt == 0 }
	piece, size := make([]byte, checkpoint.PieceLen), uint64(n)*checkpoint.PieceLen
	_, err := conn.Subscribe(comm.FilesSubject("j", "a", "b"), func(_ string, m *wire.Message) {
		defer m.Release()
		reply := &wire.Message{Header: wire.Header{Kind: wire.Piece, Job: "j", Worker: "a", Seq: m.Seq}}
		wire.FileRange{Offset: m.At, FileSize: size}.Put(&reply.Header)
		if m.At < size {
			reply.Tail = piece
		}
		l.carry(len(reply.Tail), func() { receiver.handle(comm.FilesSubject("j", "b", "a"), reply) })
	})
	noError(t, err)
	return func() error { return receiver.copy(t.Context(), discardAt{}, ledger.Part{}, "a") }
}

func TestBackupWaitsForItsPipe(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const taken = 10
		l := &virtualLink{megabits: 1000, roundTrip: 200 * time.Millisecond}
		c := openOver(t, l, 200)
		out, in := io.Pipe()
		ended := make(chan error)
		go func() { ended <- c.Copy(t.Context(), 0, in) }()
		_, err := io.CopyN(io.Discard, out, taken*checkpoint.PieceLen)
		<-time.After(time.Hour)
		noError(t, errors.Join(err, out.Close()))
		if err := <-ended; !errors.Is(err, io.ErrClosedPipe) || l.pieces > taken+1+64 {
			t.Errorf("%d pieces were read for a pipe that took %d: %v", l.pieces, taken, err)
		}
	})
}
