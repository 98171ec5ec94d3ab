package rundir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"

	"tributary/checkpoint"
	"tributary/comm/wire"
	"tributary/internal/core/privacy"
	"tributary/job"
	"tributary/layout"
	"tributary/worker"
)

// SaveModel writes params to path as a safetensors file, with the metadata needed for inference. It stores nothing
// specific to the run, so equal models give identical files.
func SaveModel(path string, l *layout.Layout, params []float32, rec *job.Record) error {
	return SaveModelWithPrivacy(path, l, params, rec, nil)
}

// SaveModelWithPrivacy is like [SaveModel], and adds the privacy report to the metadata unless report is nil.
func SaveModelWithPrivacy(path string, l *layout.Layout, params []float32, rec *job.Record, report *privacy.Report) error {
	if rec.Spec.IsSearch() {
		return SaveTensors(path, l, params, BaseMetadata())
	}
	l, params, err := worker.MergeAdapters(rec, l, params)
	if err == nil {
		l, params, err = worker.WithContinualState(rec, l, params)
	}
	if err != nil {
		return fmt.Errorf("save the model: %w", err)
	}
	meta, err := ModelMetadata(rec, report)
	if err != nil {
		return err
	}
	return SaveTensors(path, l, params, meta)
}

// The metadata of a model file say that Tributary has written it.
const metaProducer, producer = "producer", "tributary"

// BaseMetadata returns the metadata that every model file has.
func BaseMetadata() map[string]string {
	return map[string]string{"format": "pt", metaProducer: producer}
}

// ModelMetadata returns the metadata of a job's model file. report is nil unless the job is private.
func ModelMetadata(rec *job.Record, report *privacy.Report) (map[string]string, error) {
	meta := BaseMetadata()
	if report != nil {
		b, err := json.Marshal(report)
		if err != nil {
			return nil, fmt.Errorf("save the model: %w", err)
		}
		meta["privacy"] = string(b)
	}
	return meta, worker.Describe(rec, meta)
}

// SaveTensors writes params, split into the tensors of l, to path as a safetensors file with the metadata meta. The
// path "-" means standard output.
func SaveTensors(path string, l *layout.Layout, params []float32, meta map[string]string) error {
	if len(params) != l.P {
		return fmt.Errorf("save the model: %d parameters, the model has %d", len(params), l.P)
	}
	return WriteTensors(path, l, meta, func(w io.Writer) error { _, err := w.Write(wire.Bytes32(params)); return err })
}

// WriteTensors writes a safetensors file with the tensors of l to path, or to standard output if path is "-". The
// parameters come from the last argument, a callback. The header is written only with the callback's first bytes, so a
// model that cannot be read leaves no output.
func WriteTensors(path string, l *layout.Layout, meta map[string]string, values func(io.Writer) error) error {
	head, err := checkpoint.SafetensorsHeader(l, meta)
	if err != nil {
		return err
	}
	return WriteModelFile(path, func(w io.Writer) error { return values(&prefixed{w, head}) })
}

// WriteModelFile atomically creates the file path with the bytes that write produces. The path "-" means standard output.
func WriteModelFile(path string, write func(io.Writer) error) error {
	if err := WriteOutput(path, write); err != nil {
		return fmt.Errorf("save the model: %w", err)
	}
	return nil
}

// WriteOutput is [WriteModelFile] for any binary file. A closed pipe is an error, because the output is incomplete.
func WriteOutput(path string, write func(io.Writer) error) (err error) {
	out := os.Stdout
	if path != "-" {
		if info, err := os.Stat(path); err != nil || info.Mode().IsRegular() {
			return checkpoint.WriteFileFrom(path, write)
		}
		if out, err = os.OpenFile(path, os.O_WRONLY, 0); err != nil { // Write to a pipe or device in place.
			return err
		}
		defer out.Close() // Writes are unbuffered, so Close has nothing to flush.
	}
	if err = write(out); errors.Is(err, syscall.EPIPE) {
		return errors.New("the pipe was closed before the end, so its reader has an incomplete file")
	}
	return err
}

// SaveBytes is [WriteOutput] for a file whose content is in memory.
func SaveBytes(path string, b []byte) error {
	return WriteOutput(path, func(w io.Writer) error { _, err := w.Write(b); return err })
}

// prefixed is a writer that writes head before the first bytes.
type prefixed struct {
	w    io.Writer
	head []byte
}

func (p *prefixed) Write(b []byte) (int, error) {
	if head := p.head; head != nil {
		p.head = nil
		if _, err := p.w.Write(head); err != nil {
			return 0, err
		}
	}
	return p.w.Write(b)
}
