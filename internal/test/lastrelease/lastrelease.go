// Package lastrelease gives tests the source of the latest release.
package lastrelease

import (
	"os/exec"
	"strings"
	"testing"
)

// Commit is the commit of the latest release.
const Commit = "e56e7229"

// Extract writes the release's files below the given paths, or all of them, to a temporary folder, which it returns. It
// skips the test in a checkout that lacks the commit.
func Extract(t *testing.T, paths ...string) string {
	t.Helper()
	root, err := exec.Command("git", "rev-parse", "--show-toplevel").Output()
	if err != nil || exec.Command("git", "cat-file", "-e", Commit+"^{commit}").Run() != nil {
		t.Skipf("SKIPPED, NOT TESTED: this checkout lacks commit %s; git fetch --unshallow brings it", Commit)
	}
	dir := t.TempDir()
	cmd := exec.Command("sh", append([]string{"-c", `git archive "$@" | tar x -C "$0"`, dir, Commit}, paths...)...)
	cmd.Dir = strings.TrimSpace(string(root))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("extracting %s: %v\n%s", Commit, err, out)
	}
	return dir
}
