package main

import (
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"

	"tributary/cluster/prom"
	"tributary/cmd/internal/commands/ctl"
	"tributary/cmd/internal/frontend/jobflags"
	"tributary/job/plan"
	"tributary/worker"
)

// releasedFiles returns files of released versions: job files, written by hand or by `tributary up --print`, the
// commands with their flags, the fields of `tributary status --json`, and the metrics.
func releasedFiles(t *testing.T, pattern string) []string {
	t.Helper()
	names, err := filepath.Glob("testdata/released/*/" + pattern)
	if err != nil || len(names) < 2 {
		t.Fatalf("%d files, %v", len(names), err)
	}
	return names
}

func TestReleasedJobFiles(t *testing.T) {
	for _, name := range releasedFiles(t, "*.yaml") {
		s, err := (&jobflags.Flags{File: name}).Load()
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if s.Data.Name != "digits" && s.Data.Name != "none" {
			continue // The job's data may be missing on this machine.
		}
		rec, err := worker.NewRecord(s)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		p, err := plan.Compile(rec)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if text := p.Explain(); !strings.Contains(text, s.Name) {
			t.Errorf("%s is explained as %q", name, text)
		}
	}
}

func TestReleasedFlags(t *testing.T) {
	p, err := kong.New(&grammar{}, kong.Name("ps"))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range releasedFiles(t, "flags.txt") {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(text)) {
			command, flags, _ := strings.Cut(strings.TrimSpace(line), ":")
			node := p.Model.Node
			for word := range strings.FieldsSeq(command) {
				i := slices.IndexFunc(node.Children, func(n *kong.Node) bool { return n.Name == word || slices.Contains(n.Aliases, word) })
				if i < 0 {
					t.Fatalf("%s: there is no command ps %s", name, command)
				}
				node = node.Children[i]
			}
			for flag := range strings.FieldsSeq(flags) {
				if !slices.ContainsFunc(slices.Concat(node.AllFlags(false)...), func(f *kong.Flag) bool { return f.Name == flag || slices.Contains(f.Aliases, flag) }) {
					t.Errorf("%s: ps %s has no --%s", name, command, flag)
				}
			}
		}
	}
}

// jsonFields adds the JSON field names of a type to all. Nested fields follow their parent's name after a dot.
func jsonFields(t reflect.Type, before string, all map[string]bool) {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct {
		return
	}
	for f := range t.Fields() {
		if f.Anonymous {
			jsonFields(f.Type, before, all)
			continue
		}
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		all[before+name] = true
		jsonFields(f.Type, before+name+".", all)
	}
}

func TestReleasedStatus(t *testing.T) {
	fields := map[string]bool{}
	jsonFields(reflect.TypeFor[ctl.StatusJSON](), "", fields)
	for _, name := range releasedFiles(t, "status-fields.txt") {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for field := range strings.FieldsSeq(string(text)) {
			if !fields[field] {
				t.Errorf("%s: tributary status --json has no %s", name, field)
			}
		}
	}
}

func TestReleasedMetrics(t *testing.T) {
	text, err := os.ReadFile("testdata/released/b13a6a2/metrics.txt") // Earlier releases had no metrics.
	if err != nil {
		t.Fatal(err)
	}
	for name := range strings.FieldsSeq(string(text)) {
		if !slices.ContainsFunc(prom.All, func(m *prom.Metric) bool { return m.Name == name }) {
			t.Errorf("there is no metric %s", name)
		}
	}
}
