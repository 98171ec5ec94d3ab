package tier

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// repository is a git repository with a copy of .ci/inputs.
type repository struct {
	t   *testing.T
	dir string
}

func newRepository(t *testing.T, files map[string]string) repository {
	for _, program := range []string{"git", "bash"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("NOT RUN: %v", err)
		}
	}
	script, err := os.ReadFile("../../../.ci/inputs")
	if err != nil {
		t.Fatal(err)
	}
	r := repository{t, t.TempDir()}
	r.write(".ci/inputs", string(script))
	for name, text := range files {
		r.write(name, text)
	}
	r.run("git init -q && git add -A && git -c user.name=test -c user.email=test@example.com commit -q -m files")
	return r
}

func (r repository) write(name, text string) {
	path := filepath.Join(r.dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		r.t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		r.t.Fatal(err)
	}
}

// run runs a shell command without the caller's settings of git, and returns its output.
func (r repository) run(command string) string {
	cmd := exec.Command("bash", "-c", command)
	cmd.Dir = r.dir
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + r.dir}
	out, err := cmd.CombinedOutput()
	if err != nil {
		r.t.Fatalf("%s: %v\n%s", command, err, out)
	}
	return string(out)
}

func TestEditsRepeatOnlyTheStagesThatReadThem(t *testing.T) {
	r := newRepository(t, map[string]string{
		".gitignore":                      "/bin/",
		"python/tests/test_ddp.py":        `read("docs/ddp.md")`,
		"internal/test/e2e/pages_test.go": `read("tutorial.md")`,
		"docs/ddp.md":                     "",
		"docs/diloco.md":                  "",
		"shard/shard.go":                  "",
	})
	stages := []string{"unlisted", "commands", "python", "e2e", "lint"}
	inputs := func() (all []string) {
		for _, stage := range stages {
			all = append(all, r.run("bash .ci/inputs "+stage))
		}
		return all
	}
	before := inputs()
	for _, c := range [][2]string{
		{"echo edit >>shard/shard.go", "unlisted commands python e2e lint"},
		{"echo new >shard/table.bin", "unlisted commands python e2e lint"},
		{"echo new >shard/shard_test.go", "unlisted commands lint"},
		{"echo edit >>internal/test/e2e/pages_test.go", "unlisted commands e2e lint"},
		{"echo edit >>python/tests/test_ddp.py", "unlisted python"},
		{"echo edit >>docs/diloco.md", "unlisted"},
		{"rm docs/ddp.md", "unlisted python"},
		{"echo new >docs/tutorial.md", "unlisted e2e"},
		{"git add -A && mkdir bin && echo ignored >bin/ps", ""},
	} {
		r.run(c[0])
		after := inputs()
		var repeated []string
		for i, stage := range stages {
			if after[i] != before[i] {
				repeated = append(repeated, stage)
			}
		}
		if want := strings.Fields(c[1]); !slices.Equal(repeated, want) {
			t.Errorf("%s repeats %v, want %v", c[0], repeated, want)
		}
		before = after
	}
}
