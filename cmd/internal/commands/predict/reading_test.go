package predict

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tributary/cmd/internal/commands/up"
	"tributary/cmd/internal/frontend/jobflags"
	"tributary/cmd/internal/local/rundir"
	"tributary/worker"
)

// writeTable writes a CSV file with a header and 60 rows.
func writeTable(t *testing.T, names []string, row func(i int) []string) string {
	t.Helper()
	rows := [][]string{names}
	for i := range 60 {
		rows = append(rows, row(i))
	}
	path := filepath.Join(t.TempDir(), "table.csv")
	if err := rundir.SaveTable(path, rows); err != nil {
		t.Fatal(err)
	}
	return path
}

// visitsTable returns a data file with 20 different dates. They are one feature today, and 20 features in version 1 of
// the parser.
func visitsTable(t *testing.T) string {
	return writeTable(t, []string{"day", "left"}, func(i int) []string { return []string{fmt.Sprintf("2024-01-%02d", 1+i%20), fmt.Sprint(i % 20 / 10)} })
}

func TestRunKeepsItsReading(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "run")
	first := brief(dir)
	first.Data = visitsTable(t)
	if err := first.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	saved := read(t, filepath.Join(dir, rundir.JobFile))
	for line, want := range map[string]struct {
		features     int
		standardized bool
	}{"scaling: standard": {1, true}, "reading: 7": {1, true}, "reading: 5": {1, false}, "": {20, false}} {
		file := filepath.Join(t.TempDir(), rundir.JobFile)
		if err := os.WriteFile(file, bytes.Replace(saved, []byte("scaling: standard"), []byte(line), 1), 0o644); err != nil {
			t.Fatal(err)
		}
		for _, isSaved := range []bool{true, false} {
			if !isSaved { // A new job from the same file has today's rules.
				want.features, want.standardized = 1, true
			}
			s, err := (&jobflags.Flags{File: file, Saved: isSaved}).Load()
			if err != nil {
				t.Fatal(err)
			}
			if set, err := worker.Load(s); err != nil || set.Schema.Dim() != want.features || set.Schema.Standardized != want.standardized {
				t.Errorf("%q, saved %v: got %+v, %v, want %+v", line, isSaved, set, err, want)
			}
		}
	}
	again := &up.Cmd{RunFlags: up.RunFlags{Plain: true}}
	again.Resume, again.Set = dir, []string{"data.scaling=range"}
	wantLine(t, again.Run(t.Context()), "data", "cannot change in a run")
}

// printedBy returns what a command writes to standard output and to standard error.
func printedBy(t *testing.T, command func() error) (out, diagnostics string) {
	t.Helper()
	stdout, stderr, dir := os.Stdout, os.Stderr, t.TempDir()
	defer func() { os.Stdout, os.Stderr = stdout, stderr }()
	for name, stream := range map[string]**os.File{"out": &os.Stdout, "err": &os.Stderr} {
		f, err := os.Create(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		*stream = f
	}
	if err := command(); err != nil {
		t.Fatal(err)
	}
	return string(read(t, filepath.Join(dir, "out"))), string(read(t, filepath.Join(dir, "err")))
}

func TestNamesFromFilesStayText(t *testing.T) {
	classes := []string{"=1+1", "\x1b[31mred\u009b", "two\nlines"}
	table := func(word string) string {
		return writeTable(t, []string{"x\x1b[2J", "w\a", "c\x1b[2J"}, func(i int) []string { return []string{fmt.Sprint(i % 3), word, classes[i%3]} })
	}
	path, dir := table("\x1b]0;title"), filepath.Join(t.TempDir(), "run")
	train := brief(dir, "steps=60", "optimizer.hyper.lr=0.05")
	train.Data = path
	task, err := policyTask("data.name=csv data.path=" + path)
	if err != nil {
		t.Fatal(err)
	}
	if err := train.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	data, _ := printedBy(t, (&DataCmd{File: path}).Run)
	dataJSON, _ := printedBy(t, (&DataCmd{File: path, JSON: true}).Run)
	cells, warnings := printedBy(t, func() error { return (&Cmd{Model: dir, File: table("new\x1b[2J")}).Run(t.Context()) })
	lines, _ := printedBy(t, func() error { return (&Cmd{Model: dir, File: path, JSON: true}).Run(t.Context()) })
	for name, text := range map[string]string{"up": task.Summary.Line(), "data": data, "data --json": dataJSON, "predict": cells + warnings, "predict --json": lines} {
		if strings.ContainsAny(text, "\x1b\a\u009b") || strings.Contains(text, "two\n") || !strings.Contains(text, `two\nlines`) && name != "predict" {
			t.Errorf("ps %s prints %q", name, text)
		}
	}
	if !strings.Contains(warnings, `warning: column "w\a": 60 of 60 cells are words that training did not have`) {
		t.Errorf("tributary predict warns %q", warnings)
	}
	cells, _ = printedBy(t, func() error { return (&Cmd{Model: dir, File: path}).Run(t.Context()) })
	rows, err := csv.NewReader(strings.NewReader(cells)).ReadAll()
	if err != nil || rows[1][0] != "'=1+1" || rows[2][0] != `\x1b[31mred\u009b` {
		t.Errorf("tributary predict prints %.80q, %v", cells, err)
	}
	var second struct{ Class string }
	if err := json.Unmarshal(bytes.Split([]byte(lines), []byte("\n"))[1], &second); err != nil || second.Class != classes[1] {
		t.Errorf("tributary predict --json has the class %q, %v", second.Class, err)
	}
}

func TestTextCell(t *testing.T) {
	for name, want := range map[string]string{
		"=A1": "'=A1", "@SUM(A1)": "'@SUM(A1)", "-2+3": "'-2+3", "+cmd": "'+cmd", "\t=A1": `\t=A1`, "a;=A1": "a;'=A1", "-inf": "'-inf",
		"-1": "-1", "+1.5": "+1.5", "-": "-", "A+": "A+", "<=50K": "<=50K",
	} {
		if got := rundir.TextCell(name); got != want {
			t.Errorf("%q is written as %q, want %q", name, got, want)
		}
	}
}

// A refusal does not say that a file lacks columns which it has.
func TestRefusalsOfFilesWithTheColumns(t *testing.T) {
	pairs := writeTable(t, []string{"prompt", "chosen", "rejected"}, func(i int) []string { return []string{fmt.Sprint("Add ", i), "It is 2.", "It is 3."} })
	_, err := policyTask("objective=dpo data.name=csv data.path=" + pairs)
	wantLine(t, err, "the built-in policies do not read text", "PyTorch")
	_, err = policyTask("objective=cloning data.name=csv data.path=" + pairs)
	wantLine(t, err, "takes its examples from a world", "world.stored")
	wantLine(t, (&DataCmd{File: t.TempDir()}).Run(), "is a folder without Parquet or CSV files")

	trades := writeTable(t, []string{"x", "returns", "up"}, func(i int) []string { return []string{fmt.Sprint(i % 7), fmt.Sprint(i%5 - 2), fmt.Sprint(i % 2)} })
	_, err = policyTask("objective=gmadl data.name=csv data.path=" + trades)
	wantLine(t, err, "table.csv has returns", "--set 'data.columns={returns: returns}'")
	hinted, err := (&jobflags.Flags{Data: trades, Set: []string{"objective=gmadl", "data.columns={returns: returns}"}}).Load()
	if err == nil {
		_, err = worker.NewTask(hinted)
	}
	if err != nil {
		t.Errorf("the hint is refused: %v", err)
	}
}
