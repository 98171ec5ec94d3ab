package rundir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"tributary/checkpoint"
	"tributary/comm/wire"
	"tributary/job"
	"tributary/layout"
)

// These are the files of the folder that PeftModel.from_pretrained reads.
const (
	peftWeightsFile = "adapter_model.safetensors"
	peftConfigFile  = "adapter_config.json"
)

// IsPEFTFolder reports whether the output of an adapter is a folder, and not the file of its weights alone.
func IsPEFTFolder(path string) bool {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return info.IsDir()
	}
	return path != "-" && !strings.HasSuffix(path, ".safetensors")
}

// PEFTOutputs returns the files that [SavePEFT] writes.
func PEFTOutputs(path string) []Output {
	if !IsPEFTFolder(path) {
		return []Output{{path, KindModel}}
	}
	// PEFT's own files are laid out like those of an earlier release of ours, so only the producer tells them apart.
	weights := Output{filepath.Join(path, peftWeightsFile), Kind{"an adapter", func(path string) bool {
		meta, err := checkpoint.ReadMetadata(path)
		return err == nil && meta[metaProducer] == producer
	}}}
	return []Output{weights, {filepath.Join(path, peftConfigFile), beside("an adapter's configuration", weights)}}
}

// SavePEFT writes the adapter in params to path, under PEFT's names. It returns the tensors of l that are no part of it.
func SavePEFT(path string, l *layout.Layout, params []float32, a *job.PEFTAdapter, meta map[string]string) (others []string, err error) {
	var tensors []checkpoint.Tensor
	var values [][]float32
	for _, t := range l.Tensors {
		name, ok := a.Names[t.Name]
		if !ok {
			others = append(others, t.Name)
			continue
		}
		tensors = append(tensors, checkpoint.Tensor{Name: name, Type: "F32", Shape: t.Shape})
		values = append(values, params[t.Offset:t.Offset+t.Len])
	}
	if len(tensors) < len(a.Names) {
		return nil, fmt.Errorf("the job has only %d of the adapter's %d tensors", len(tensors), len(a.Names))
	}
	head, _, err := checkpoint.SafetensorsHeaderOf(tensors, meta)
	if err != nil {
		return nil, err
	}
	write := func(w io.Writer) error {
		_, err := w.Write(head)
		for i := 0; i < len(values) && err == nil; i++ {
			_, err = w.Write(wire.Bytes32(values[i]))
		}
		return err
	}
	if !IsPEFTFolder(path) {
		return others, WriteModelFile(path, write)
	}
	if err := os.MkdirAll(path, 0o777); err != nil {
		return nil, err
	}
	if err := WriteModelFile(filepath.Join(path, peftWeightsFile), write); err != nil {
		return nil, err
	}
	return others, SaveJSON(filepath.Join(path, peftConfigFile), a.Config)
}

// SaveStudyAdapter records the adapter of the study in dir, if it has one.
func SaveStudyAdapter(dir string, a *job.PEFTAdapter) error {
	if a == nil {
		return nil
	}
	return SaveJSON(filepath.Join(dir, AdapterFile), a)
}

// ReadStudyAdapter returns the adapter of the study in dir, or nil if it has none.
func ReadStudyAdapter(dir string) (a *job.PEFTAdapter, _ error) {
	path := filepath.Join(dir, AdapterFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &a)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return a, nil
}
