package manual

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"tributary/internal/test/lastrelease"
)

// The Go programs that the released manual tells users to copy, and the calls that its pages only name, compile in
// another module against today's packages.
func TestReleasedGoExamples(t *testing.T) {
	dir := lastrelease.Extract(t, "examples/regression/main.go", "examples/cluster/main.go", "examples/custom/main.go", "client/example_test.go")
	root, err := filepath.Abs("..")
	if err != nil {
		t.Fatal(err)
	}
	goLine := regexp.MustCompile(`(?m)^go .*\n`).FindString(read(t, "../go.mod"))
	for name, text := range map[string]string{
		"go.mod":   "module outside\n" + goLine,
		"go.work":  goLine + fmt.Sprintf("use .\nuse %q\n", root), // It shares the build cache.
		"calls.go": read(t, testdata+"/calls.go"),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.Command("go", "list", "-export", "-test", "./...") // It compiles without linking.
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
