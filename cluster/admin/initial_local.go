package admin

import (
	"context"
	"crypto/rand"
	"io"
	"time"

	"tributary/checkpoint"
	"tributary/internal/core/ledger"
	"tributary/internal/server/ctl"
	"tributary/layout"
)

// localBytes is the size of initial parameters from which a submitter tries to write them into the servers' folders.
const localBytes = 32 << 20

// writeLocally writes shard k's part of the initial checkpoint into the folder of its owner, while the digest is still
// being computed, and has the owner verify and sync it. It returns false if any of that fails, for example because the
// owner is on another host. The upload through the broker then sends the part, or reports the cause.
func (s *sending) writeLocally(ctx context.Context, k int, chunks layout.Range) bool {
	if s.bytes() < localBytes {
		return false
	}
	var r ctl.PartDraft
	q := PartRequest{Job: s.rec.Name, First: rand.Text(), Shard: k}
	asking, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if AskPart(asking, s.Ask, s.rec.Owners[k], "part-draft", q, nil, &r) != nil {
		return false
	}
	draft, err := checkpoint.OpenDraft(r.Path, k, q.First)
	if err != nil {
		return false
	}
	defer draft.Discard()
	w := &localWriter{ctx: ctx, s: s, to: draft}
	if s.stream(checkpoint.NewStream(w, k, ledger.CheckpointID{}), chunks) == nil && s.awaitDigest(ctx) == nil {
		s.answered() // the time of writing is no silence of the servers
		if size, err := draft.Finish(s.rec.Initial); err == nil && s.seal(ctx, k, size) == nil {
			return true
		}
	}
	s.progress(-w.written)
	return false
}

// localWriter reports the progress of writing a draft, and ends it when ctx is done.
type localWriter struct {
	ctx     context.Context
	s       *sending
	to      io.Writer
	written int
}

func (w *localWriter) Write(b []byte) (int, error) {
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	n, err := w.to.Write(b)
	w.written += n
	w.s.progress(n)
	return n, err
}
