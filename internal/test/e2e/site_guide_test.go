package e2e

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"tributary/internal/test/ports"
)

// The guide's steps train three hospitals over TLS with their combined schema. Their wards and ages differ, and the north
// has no emergencies, so no site's own schema would serve the others.
func TestGuideForSitesWithoutPython(t *testing.T) {
	t.Parallel()
	closed(t, build())
	page, err := os.ReadFile("../../../docs/sites.md")
	closed(t, err)
	_, section, _ := strings.Cut(string(page), "## Three hospitals train on their CSV files")
	section, _, _ = strings.Cut(section, "\n### ")
	script := `trap 'kill $(jobs -p) 2>/dev/null || true; wait' EXIT` + "\n"
	for _, block := range shell.FindAllStringSubmatch(section, -1) {
		script += block[1]
	}
	dir, bin := t.TempDir(), t.TempDir()
	closed(t, os.CopyFS(dir, os.DirFS("../../../examples/federated/hospitals")))
	closed(t, os.Symlink(filepath.Join(binDir, "ps"), filepath.Join(bin, "tributary")))
	free, _ := ports.Free(t, 1)

	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-ec", strings.ReplaceAll(script, "4222", strconv.Itoa(free[0])))
	cmd.Dir = dir
	cmd.Env = append(environment(t), "PATH="+bin+string(filepath.ListSeparator)+os.Getenv("PATH"))
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) } // The trap then ends the servers.
	cmd.WaitDelay = patience
	out, err := cmd.CombinedOutput()
	score := regexp.MustCompile(`R² (\S+) \(60 rows with a label\)`).FindSubmatch(out)
	if err != nil || score == nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if r2, _ := strconv.ParseFloat(string(score[1]), 64); r2 < 0.97 || !strings.Contains(string(out), "tls://") || strings.Contains(string(out), "warning") {
		t.Errorf("want an R² of 0.97 over TLS, and no warning:\n%s", out)
	}
}
