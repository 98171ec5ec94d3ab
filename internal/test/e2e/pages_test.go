package e2e

import (
	"cmp"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"tributary/internal/test/tier"
)

var shell = regexp.MustCompile("(?sm)^ *```sh\n(.*?)^ *```$")

// accuracy matches a result of a built-in model, which is the same on every machine.
var accuracy = regexp.MustCompile(`(?m)^(test accuracy|worst node) +[\d. ±]+%`)

// firstPages are the pages that run before every change. The others are long tests.
var firstPages = []string{"README.md", "tutorial.md", "install.md"}

// TestPages runs the commands of each page as a new user would: from top to bottom, in a
// fresh clone. Blocks marked sh are run, others are not. They must print the accuracies
// that the page shows. It belongs to `make test-pages`.
func TestPages(t *testing.T) {
	if os.Getenv("TRIBUTARY_PAGES") == "" {
		t.Skip("NOT RUN: make test-pages runs the commands of the pages")
	}
	pages, err := filepath.Glob("../../../docs/*.md")
	if err != nil {
		t.Fatal(err)
	}
	inFolders, err := filepath.Glob("../../../docs/*/*.md")
	if err != nil || len(pages) == 0 || len(inFolders) == 0 {
		t.Fatalf("found %d and %d pages: %v", len(pages), len(inFolders), err)
	}
	clone := builtClone(t)
	ran := 0
	for _, page := range slices.Concat([]string{"../../../README.md"}, pages, inFolders) {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		var script strings.Builder
		for _, m := range shell.FindAllStringSubmatch(string(text), -1) {
			script.WriteString(strings.ReplaceAll(m[1], "make wheel && ", "")) // builtClone has done that.
		}
		if script.Len() == 0 {
			continue
		}
		ran++
		t.Run(strings.TrimSuffix(filepath.Base(page), ".md"), func(t *testing.T) {
			if !slices.Contains(firstPages, filepath.Base(page)) {
				tier.Long(t)
			}
			t.Parallel()
			out := runPage(t, clone, script.String())
			for _, shown := range accuracy.FindAllString(string(text), -1) {
				if !strings.Contains(out, shown) {
					t.Errorf("the page shows %q, but its commands print %q", shown, accuracy.FindAllString(out, -1))
				}
			}
		})
	}
	if ran < 5 {
		t.Errorf("only %d pages have commands", ran)
	}
}

// builtClone copies the files of this tree and builds the programs and the wheel there, once for all pages.
func builtClone(t *testing.T) string {
	dir := t.TempDir()
	const script = `git ls-files -z --cached --others --exclude-standard | xargs -0 cp --parents -t "$0" && make -C "$0" build wheel`
	cmd := exec.Command("bash", "-c", script, dir)
	cmd.Dir = "../../.."
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("building a copy of the tree: %v\n%s", err, out)
	}
	return dir
}

// runPage runs the commands in a copy of the clone, with a loopback interface and
// processes of their own, so that pages may use the usual ports and leave servers running.
// It returns their output.
func runPage(t *testing.T, clone, script string) string {
	env := append(os.Environ(), "CGO_ENABLED=0", "GOPROXY=off")
	if strings.Contains(script, "pip install") {
		env = append(env, "PYTHONPATH="+folderOfTorch(t))
	}
	dir := filepath.Join(t.TempDir(), "tributary")
	if out, err := exec.Command("cp", "-a", clone, dir).CombinedOutput(); err != nil {
		t.Fatalf("copying the tree: %v\n%s", err, out)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute) // only for hangs, also beside other stages
	defer cancel()
	alone := []string{"--user", "--map-root-user", "--net", "--pid", "--mount-proc", "--fork", "--kill-child", "bash", "-c", `ip link set lo up && exec bash -eux "$0"`}
	file := filepath.Join(t.TempDir(), "page.sh")
	if err := os.WriteFile(file, []byte(script), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(ctx, "unshare", append(alone, file)...)
	cmd.Dir = dir
	cmd.Env = env
	cmd.WaitDelay = 5 * time.Second
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, last(string(out), 60))
	}
	return string(out)
}

// folderOfTorch returns the packages of the tests' Python. They stand for those that a reader has installed.
func folderOfTorch(t *testing.T) string {
	python := cmp.Or(os.Getenv("PYTHON"), "python3")
	out, err := exec.Command(python, "-c", "import importlib.util; print(importlib.util.find_spec('torch').origin)").Output()
	if err != nil {
		t.Fatalf("%s has no torch; make python-current installs it: %v", python, err)
	}
	return filepath.Dir(filepath.Dir(strings.TrimSpace(string(out))))
}

// last are the last n lines of a text.
func last(text string, n int) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}
