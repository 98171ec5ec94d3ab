package rundir

import (
	"encoding/binary"
	"errors"
	"image"
	"image/png"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tributary/checkpoint"
	"tributary/internal/builtin/curves"
	"tributary/job"
	"tributary/layout"
)

func TestNamesOfStandardOutput(t *testing.T) {
	for name, want := range map[string]string{"/dev/stdout": "-", "/dev/fd/1": "-", "-": "-", "stdout": "stdout"} {
		out := name
		if _ = ResolveOutput(&out); out != want { // The error depends on whether the test runs in a terminal.
			t.Errorf("-o %s writes to %s, want %s", name, out, want)
		}
	}
}

func TestOnlyOwnOutputsAreReplaced(t *testing.T) {
	text := func(s string) func(string) error {
		return func(path string) error { return os.WriteFile(path, []byte(s), 0o600) }
	}
	model := func(meta map[string]string, names ...string) func(string) error {
		return func(path string) error {
			var tensors []layout.Tensor
			for _, name := range names {
				tensors = append(tensors, layout.Tensor{Name: name, Shape: []int{1}})
			}
			l, err := layout.New(tensors, 8)
			if err != nil {
				return err
			}
			b, err := checkpoint.Safetensors(l, make([]float32, l.P), meta)
			return errors.Join(err, text(string(b))(path))
		}
	}
	// library writes a file with this header, as the safetensors library does.
	library := func(first, second string) func(string) error {
		head := `{"__metadata__":{"format":"pt"},"` + first + `":{"dtype":"F32","shape":[1],"data_offsets":[0,4]},"` +
			second + `":{"dtype":"F32","shape":[1],"data_offsets":[4,8]}}`
		return text(string(binary.LittleEndian.AppendUint64(nil, uint64(len(head)))) + head + "12345678")
	}
	line := curves.Panel{Lines: []curves.Line{{X: []float64{1, 2}, Y: []float64{1, 2}}}}
	pt := map[string]string{"format": "pt"}
	for name, c := range map[string]struct {
		kind  Kind
		write func(path string) error
		isOwn bool
	}{
		"an empty file":               {KindModel, text(""), true},
		"a table":                     {KindModel, text("a,b\n1,2\n"), false},
		"a model":                     {KindModel, model(BaseMetadata(), "w"), true},
		"a model where a backup goes": {KindBackup, model(BaseMetadata(), "w"), false},
		"a script's model of 0.10.0":  {KindModel, model(pt, "fc.weight", "fc.bias"), true},
		"a Sequential of 0.10.0":      {KindModel, model(pt, "0.weight"), true},
		"a built-in model of 0.10.0":  {KindModel, model(map[string]string{"format": "pt", "model": "{}", "data": "{}"}, "w"), true},
		"a model of the library":      {KindModel, library("fc.bias", "fc.weight"), false},
		"a Sequential of the library": {KindModel, library("0.bias", "0.weight"), false},
		"a chart":                     {KindChart, func(path string) error { return curves.Chart(path, "x", false, line) }, true},
		"a drawing":                   {KindChart, text(`<?xml version="1.0"?><svg/>`), false},
		"a plot":                      {KindPlot, func(path string) error { return curves.Graph(path, []string{"a", "b"}, nil) }, true},
		"a summary":                   {kindSummary, func(path string) error { return SaveJSON(path, Summary{Job: "j"}) }, true},
		"another summary":             {kindSummary, text("{\n  \"job\": \"nurse\"\n}\n"), false},
		"a landscape":                 {KindSurface, text("first,second,run\n-1,-1,0.5\n"), true},
		"a table of first and second": {KindSurface, text("first,second,third\n1,2,3\n"), false},
		"a picture from another source": {KindPlot, func(path string) error {
			return WriteOutput(path, func(w io.Writer) error { return png.Encode(w, image.NewGray(image.Rect(0, 0, 400, 400))) })
		}, false},
	} {
		o := Output{filepath.Join(t.TempDir(), "file"), c.kind}
		if err := c.write(o.Path); err != nil {
			t.Fatal(err)
		}
		if err := (OutputFlags{}).CheckOutputs("-o", nil, o); (err == nil) != c.isOwn {
			t.Errorf("%s: got %v", name, err)
		}
		forced := OutputFlags{Overwrite: true}
		if err := forced.CheckOutputs("-o", []string{"missing"}, o, Output{os.DevNull, c.kind}, Output{"-", c.kind}); err != nil {
			t.Errorf("%s with --overwrite: %v", name, err)
		}
		link := o.Path + "-link"
		if err := errors.Join(os.Symlink(o.Path, link), forced.CheckOutputs("-o", []string{link}, o)); err == nil || !strings.Contains(err.Error(), "is an input") {
			t.Errorf("%s as an input: got %v", name, err)
		}
	}
}

func TestRunFolderKeepsOtherFiles(t *testing.T) {
	for name, isRefused := range map[string]bool{ModelFile: true, MetricsFile: true, LogFile: true, "graph.csv": false, TrialsFile: false} {
		dir := t.TempDir()
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte("mine\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := OutputFlags{}.Create(dir, job.Default(), "")
		if errors.As(err, new(*ExistsError)) != isRefused || Exists(filepath.Join(dir, JobFile)) == isRefused || !Exists(path) {
			t.Errorf("a run beside %s: got %v", name, err)
		}
		if !isRefused {
			continue
		}
		// The run would append to a log, so --overwrite removes that.
		if _, err := (OutputFlags{Overwrite: true}).Create(dir, job.Default(), ""); err != nil || Exists(path) != (name == ModelFile) {
			t.Errorf("a run over %s: got %v", name, err)
		}
	}
}
