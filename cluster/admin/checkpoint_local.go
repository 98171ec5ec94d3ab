package admin

import (
	"context"
	"fmt"
	"io"

	"tributary/checkpoint"
	"tributary/internal/core/ledger"
	"tributary/measure"
)

// openLocal returns file k from [Checkpoint.LocalDir], or nil unless that folder has an intact copy. A request to the
// machine's own server would cross the network twice if the broker is elsewhere.
func (c *Checkpoint) openLocal(ctx context.Context, k int) *checkpoint.Held {
	if c.LocalDir == "" {
		return nil
	}
	f, err := checkpoint.Dir{Path: c.LocalDir}.Hold(ledger.Part{Cut: c.State.Newest(), Shard: k})
	if err != nil {
		return nil
	}
	defer context.AfterFunc(ctx, f.Close)()
	_, err = f.Verify(func(done, total int64) {
		c.Progress(fmt.Sprintf("verifying part %d of the checkpoint: %s", k, measure.FormatProgress(done, total)))
	})
	if err != nil || f.Seal != c.Files[k].seal || f.Size != c.Files[k].Size {
		f.Close()
		return nil
	}
	return f
}

func copyLocal(ctx context.Context, f *checkpoint.Held, w io.Writer) error {
	for at := int64(0); at < f.Size && ctx.Err() == nil; at += checkpoint.PieceLen {
		piece, err := f.Piece(at)
		if err != nil {
			return err
		}
		if _, err := w.Write(piece); err != nil {
			return err
		}
	}
	return ctx.Err()
}
