package export

import (
	"io"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/internal/core/snapshot"
	"tributary/job"
	"tributary/layout"
)

// BaseLen returns the bytes that [AddBase] reads for the given tensors. Each begins at a multiple of four bytes.
func BaseLen(tensors ...job.BaseTensor) (n int64) {
	for _, t := range tensors {
		n += (t.Bytes + 3) &^ 3
	}
	return n
}

// AddBase adds the buffers of a quantized base to a job's initial checkpoint, as constant sections that are spread evenly
// over the chunks of l. It must follow [Initial.AddRows].
func AddBase(first *admin.First, l *layout.Layout, tensors []job.BaseTensor, values io.ReaderAt) {
	type piece struct {
		name    string
		at, len int64 // in values
	}
	byChunk := map[int][]piece{}
	start, total := int64(0), BaseLen(tensors...)
	for i, t := range tensors {
		for at := int64(0); at < t.Bytes; at += snapshot.ConstantLen {
			chunk := int((start + at) * int64(l.Chunks()) / total)
			byChunk[chunk] = append(byChunk[chunk], piece{snapshot.ConstantName(i, at), start + at, min(snapshot.ConstantLen, t.Bytes-at)})
		}
		start += BaseLen(t)
	}
	addRows := first.Rows
	first.RowBytes += total
	first.Rows = func(chunk int, add func(*snapshot.Section) error) error {
		for _, p := range byChunk[chunk] {
			section := snapshot.Section{Name: p.name, Range: l.Chunk(chunk), Raw: make([]byte, p.len)}
			if n, err := values.ReadAt(section.Raw, p.at); n < len(section.Raw) {
				return err
			}
			if err := add(&section); err != nil {
				return err
			}
		}
		if addRows == nil {
			return nil
		}
		return addRows(chunk, add)
	}
}

// base describes the buffers of the job's quantized base that its checkpoints hold. They keep their own types.
func (s *sections) base() (tensors []tensor) {
	for i, t := range s.c.Record.Base.Stored {
		write := func(w io.Writer) error { return s.writeConstant(w, i, t) }
		tensors = append(tensors, tensor{Tensor: checkpoint.Tensor{Name: t.Name, Type: t.Type, Shape: t.Shape}, write: write})
	}
	return tensors
}

// writeConstant writes the bytes of t, which is the job's i-th constant value.
func (s *sections) writeConstant(w io.Writer, i int, t job.BaseTensor) error {
	reader := s.c.NewSectionReader(s.ctx, nil)
	defer reader.Close()
	var pending []*admin.PendingSection
	for at := int64(0); at < t.Bytes; at += snapshot.ConstantLen {
		name := snapshot.ConstantName(i, at)
		places := s.byName[name]
		if len(places) == 0 {
			return s.lacks(name, t.Name)
		}
		pending = append(pending, reader.Request(places[0].file, places[0].entry))
	}
	for k := range pending {
		section, err := pending[k].Wait()
		if err != nil {
			return err
		}
		pending[k] = nil
		if _, err := w.Write(section.Raw); err != nil {
			return err
		}
	}
	return nil
}
