// Package export turns the latest checkpoint of a job into a model file or a backup, while the job may be running. It
// also reads those files for a job that starts from them.
package export

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"maps"
	"slices"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/comm/wire"
	"tributary/internal/core/snapshot"
	"tributary/internal/core/table"
	"tributary/layout"
	"tributary/measure"
)

// Options select what a model file holds.
type Options struct {
	Since *uint64 // only the rows that have changed after this step
	State bool    // also the optimizer's state
	Meta  map[string]string
}

// Written describes a model file.
type Written struct {
	Digest string  // the SHA-256 of the embedding tables' ids and rows and of the dense parameters
	Rows   []int64 // the number of rows written for each embedding table
}

// tensor is a tensor of a model file, with the function that writes its data.
type tensor struct {
	checkpoint.Tensor
	write    func(io.Writer) error
	digested bool
}

// Check returns an error unless checkpoint c has the whole model at one step, and also the optimizer's state if state
// is true. After a stop in the middle of a step, some chunks may have advanced past the checkpoint's step. For such a
// chunk the checkpoint has the right parameters, but optimizer state and table rows from a later step.
func Check(c *admin.Checkpoint, state bool) error {
	ahead := slices.ContainsFunc(c.Files, func(f admin.CheckpointFile) bool {
		return slices.ContainsFunc(f.Sections, func(e checkpoint.Entry) bool { return e.Name == snapshot.Ahead })
	})
	if ahead && (state || len(c.Plan.Tables()) > 0 || c.Plan.Rule.Spec().Eval != "") {
		return fmt.Errorf("job %q was stopped without workers in the middle of step %d, and its checkpoint has parts of later steps: "+
			"let it train to its next checkpoint, or use tributary backup", c.Record.Name, c.Step())
	}
	return nil
}

// Model writes the model in checkpoint c to w as a safetensors file. It streams the data: only the sections
// that are read ahead are in memory, plus two for each chunk while it writes an embedding table.
func Model(ctx context.Context, c *admin.Checkpoint, w io.Writer, o Options) (*Written, error) {
	s, meta := newSections(ctx, c), map[string]string{}
	defer s.close()
	maps.Copy(meta, o.Meta)
	tensors, rows, err := s.tables(o, meta)
	if err != nil {
		return nil, err
	}
	for _, t := range table.Unpadded(c.Plan.Layout.Tensors) {
		tensors = append(tensors, s.dense(t.Name, s.served(&t), &t))
		tensors[len(tensors)-1].digested = true
	}
	if o.State {
		updates, err := s.updates()
		if err != nil {
			return nil, err
		}
		tensors = append(tensors, s.state(meta, updates)...)
	}
	tensors = append(tensors, s.base()...)
	// Wider types go first, which keeps all tensors aligned.
	slices.SortStableFunc(tensors, func(a, b tensor) int { return b.ElementBytes() - a.ElementBytes() })
	var described []checkpoint.Tensor
	for _, t := range tensors {
		described = append(described, t.Tensor)
	}
	head, size, err := checkpoint.SafetensorsHeaderOf(described, meta)
	if err != nil {
		return nil, err
	}
	out, digest := &counter{w: w, total: int64(len(head)) + size, what: "reading the model", progress: c.Progress}, sha256.New()
	if _, err := out.Write(head); err != nil {
		return nil, err
	}
	buffered := bufio.NewWriterSize(nil, 64<<10)
	for _, t := range tensors {
		if buffered.Reset(out); t.digested {
			buffered.Reset(io.MultiWriter(out, digest))
		}
		if err := t.write(buffered); err != nil {
			return nil, err
		}
		if err := buffered.Flush(); err != nil {
			return nil, err
		}
	}
	return &Written{hex.EncodeToString(digest.Sum(nil)), rows}, nil
}

// Params returns the flat parameter vector of checkpoint c, with the values to use for evaluation and inference.
func Params(ctx context.Context, c *admin.Checkpoint) ([]float32, error) {
	l, s := c.Plan.Layout, newSections(ctx, c)
	defer s.close()
	var tensors []*tensorValues
	for i := range l.Tensors {
		tensors = append(tensors, s.request(s.served(&l.Tensors[i]), &l.Tensors[i]))
	}
	params := make([]float32, 0, l.P)
	for _, values := range tensors {
		err := values.each(func(x []float32) error {
			params = append(params, x...)
			c.Progress("reading the model: " + measure.FormatProgress(4*int64(len(params)), 4*int64(l.P)))
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return params, nil
}

// dense describes a tensor of the model file, with the given name and the shape of t. Its data come from the
// checkpoint: the argument section names the sections to read, and t gives the range. Such tensors must be
// written in the order of these calls.
func (s *sections) dense(name, section string, t *layout.Tensor) tensor {
	values := s.request(section, t)
	return tensor{Tensor: checkpoint.Tensor{Name: name, Type: "F32", Shape: t.Shape}, write: func(w io.Writer) error {
		return values.each(func(x []float32) error { _, err := w.Write(wire.Bytes32(x)); return err })
	}}
}

// counter is a writer that reports its progress.
type counter struct {
	w           io.Writer
	done, total int64
	what        string
	progress    func(string)
}

func (c *counter) Write(b []byte) (int, error) {
	n, err := c.w.Write(b)
	c.done += int64(n)
	c.progress(c.what + ": " + measure.FormatProgress(c.done, c.total))
	return n, err
}
