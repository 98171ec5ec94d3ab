package results

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"runtime"
	"runtime/debug"

	"tributary/checkpoint"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/local/rundir"
	"tributary/comm/wire"
	"tributary/internal/client"
	"tributary/job"
	"tributary/job/plan"
	"tributary/objective"
)

// Streams reports whether [Export] can write the model file of the job rec while the parameters arrive. It cannot for a
// private job: the file's header holds the privacy report, which is known only after all parameters are read.
func Streams(rec *job.Record) bool { return Plain(rec) && !rec.Spec.IsPrivate() }

// Plain reports whether the model file of the job rec holds exactly the parameters that its servers have. That is false
// for a search, for adapters, which are merged on saving, and for continual learning, which saves extra state.
func Plain(rec *job.Record) bool {
	d, ok := objective.Lookup(rec.Spec.Loss.Rule)
	return !rec.Spec.IsSearch() && rec.Spec.Model.Adapters == job.Adapters{} && (!ok || d.Past == nil)
}

// Export writes the same file as [rundir.SaveModel] while the model arrives from the servers, with only a few chunks in
// memory. Params is nil in the returned Model.
func Export(ctx context.Context, link *cli.Link, p *plan.Pipeline, rec *job.Record, path string, progress func(client.Progress)) (*Model, error) {
	meta, err := rundir.ModelMetadata(rec, nil)
	if err != nil {
		return nil, err
	}
	defer limitGarbage()()
	reader := client.Reader{Data: link.Data, Control: link.Control}
	if len(p.Tables()) > 0 {
		return exportWithTables(ctx, reader, p, meta, path, progress)
	}
	var snap *client.Snapshot
	var unread error
	digest := sha256.New()
	err = rundir.WriteTensors(path, p.Layout, meta, func(w io.Writer) error {
		snap, unread = reader.Export(ctx, p, io.MultiWriter(w, digest), progress)
		return unread
	})
	if unread != nil {
		return nil, unread
	}
	if err != nil {
		return nil, err
	}
	return &Model{Pipeline: p, Step: snap.Step, Timeline: snap.Timeline, digest: hex.EncodeToString(digest.Sum(nil))}, nil
}

// limitGarbage sets a soft memory limit just above the process's present size, and returns a function that restores the
// old limit. An export discards each message at once, and that garbage would otherwise be most of its memory.
func limitGarbage() (restore func()) {
	const room = 48 << 20
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	was := debug.SetMemoryLimit(-1)
	debug.SetMemoryLimit(min(was, int64(m.Sys-m.HeapReleased)+room))
	return func() { debug.SetMemoryLimit(was) }
}

// Digest returns the digest of the model's parameters; see [checkpoint.Digest].
func (o *Model) Digest() string {
	if o.digest == "" {
		o.digest = checkpoint.Digest(o.Params)
	}
	return o.digest
}

// floats is a writer that decodes little-endian float32 values and appends them. Its capacity must hold all of them.
type floats []float32

func (x *floats) Write(b []byte) (int, error) {
	n := len(*x)
	*x = (*x)[:n+len(b)/4]
	wire.CopyFloat32s((*x)[n:], b)
	return len(b), nil
}
