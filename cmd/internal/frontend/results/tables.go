package results

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"

	"tributary/checkpoint"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/client"
	"tributary/internal/core/table"
	"tributary/job/plan"
)

// exportWithTables is [Export] for a job with embedding tables. The digest covers all of the file's data: the ids, the
// rows and the parameters.
func exportWithTables(ctx context.Context, r client.Reader, p *plan.Pipeline, meta map[string]string, path string, progress func(client.Progress)) (*Model, error) {
	o, digest := &Model{Pipeline: p}, sha256.New()
	var unread error
	err := rundir.WriteModelFile(path, func(file io.Writer) error {
		data := io.MultiWriter(file, digest)
		o.Timeline, unread = r.ExportTables(ctx, p, func(rows []int64) (io.Writer, error) {
			head, err := checkpoint.SafetensorsHeaderWithTables(p.Layout, p.Tables(), rows, meta)
			if o.Rows = rows; err == nil {
				_, err = file.Write(head)
			}
			return data, err
		}, progress)
		if unread == nil {
			unread = o.exportUnpadded(ctx, r, data, progress)
		}
		return unread
	})
	if unread != nil {
		return nil, unread
	}
	o.digest = hex.EncodeToString(digest.Sum(nil))
	return o, err
}

// exportUnpadded writes the dense parameters, without the filler tensor [table.Padding], to w and sets o.Step. It fails
// if the job was resumed after its embedding tables were read, because tables and parameters might then not match.
func (o *Model) exportUnpadded(ctx context.Context, r client.Reader, w io.Writer, progress func(client.Progress)) error {
	parameters := &truncated{w: w}
	for _, t := range table.Unpadded(o.Pipeline.Layout.Tensors) {
		parameters.left += 4 * t.Len
	}
	snap, err := r.Export(ctx, o.Pipeline, parameters, progress)
	if err != nil {
		return err
	}
	if o.Step = snap.Step; snap.Timeline != o.Timeline {
		return fmt.Errorf("job %q was resumed while its model was read: try again", o.Pipeline.Job)
	}
	return nil
}

// truncated is a writer that passes a limited number of bytes to w and discards the rest. left is the remaining limit.
type truncated struct {
	w    io.Writer
	left int
}

func (t *truncated) Write(b []byte) (int, error) {
	n, err := t.w.Write(b[:min(len(b), t.left)])
	if t.left -= n; err != nil {
		return n, err
	}
	return len(b), nil
}
