package launch

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"tributary/internal/test/tier"
)

// plantedBugs are deliberate bugs that the first 20 schedules must find. In a bug's new text, BUG is true.
var plantedBugs = []struct{ name, file, old, new, finding string }{
	{"a launcher does not wait for the machines that got a notice", "list_end.go",
		"if s.Duty == machines.Return {", "if s.Duty == machines.Return && !BUG {", "status 0 under --until-finished"},
	{"a machine leaves with its shards", "list_notice.go",
		"n.SetNotice(lostAt)", "if n.SetNotice(lostAt); BUG { return nil }", "steps are lost"},
	{"a failure after the last step counts as one that others make up for", "list_train.go",
		"(m.failedAsBefore(own) ||", "(BUG || m.failedAsBefore(own) ||", "has the status 0, want 1"},
}

// All bugs are compiled into one program, in which the variable PLANTED selects one.
func TestPlantedBugs(t *testing.T) {
	sources := map[string]string{"planted.go": `package launch; import "os"; var planted = os.Getenv("PLANTED")`}
	for _, bug := range plantedBugs {
		file, err := os.ReadFile(bug.file)
		source := cmp.Or(sources[bug.file], string(file))
		if err != nil || strings.Count(source, bug.old) != 1 {
			t.Fatalf("%s must have %q once: %v", bug.file, bug.old, err)
		}
		sources[bug.file] = strings.Replace(source, bug.old, strings.ReplaceAll(bug.new, "BUG", fmt.Sprintf("(planted == %q)", bug.name)), 1)
	}
	tier.Long(t)
	program := compileWith(t, sources)
	for _, bug := range plantedBugs {
		cmd := exec.CommandContext(t.Context(), program, "-test.failfast", "-test.run", "^TestSchedules$/^1?[0-9]$")
		cmd.Env = append(os.Environ(), "PLANTED="+bug.name)
		if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), bug.finding) {
			t.Errorf("%s: want the finding %q, got:\n%s", bug.name, bug.finding, out)
		}
	}
}

// compileWith compiles this package's tests with other sources of some files, and returns the program's path.
func compileWith(t *testing.T, sources map[string]string) string {
	dir := t.TempDir()
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	copies := map[string]string{}
	for name, source := range sources {
		copies[name] = write(name, source)
	}
	overlay, _ := json.Marshal(map[string]any{"Replace": copies})
	program := filepath.Join(dir, "tests")
	cmd := exec.CommandContext(t.Context(), "go", "test", "-c", "-vet=off", "-ldflags=-s -w", "-overlay", write("overlay.json", string(overlay)), "-o", program, ".")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return program
}
