package main

import (
	"path/filepath"
	"strings"
	"testing"

	"tributary/cmd/internal/frontend/jobflags"
	"tributary/job/plan"
	"tributary/worker"
)

// Run folders hold job files, which their releases have written.
func TestReleasedJobFiles(t *testing.T) {
	names, err := filepath.Glob("testdata/released/*/*.yaml")
	if err != nil || len(names) < 2 {
		t.Fatalf("%d files, %v", len(names), err)
	}
	for _, name := range names {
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
