package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"tributary/internal/ports"
)

// writeHouses writes the files that the guide for sites reads. Each region has its own word and its own level of
// prices, and the north has no pool, so no site's schema would serve the others.
func writeHouses(t *testing.T, dir string) {
	draw := rand.New(rand.NewPCG(1, 2))
	regions := []string{"north", "south", "east", "west"}
	files := map[string]string{}
	for i := range 1000 {
		region := i % len(regions)
		area, pool := 50+20*region+draw.IntN(100), min(region, draw.IntN(2))
		price := 100 * (1000 + 10*area + 900*pool + 500*(region%2) + draw.IntN(200))
		name := regions[region]
		if i >= 800 {
			name = "new"
		}
		files[name] += fmt.Sprintf("%d,%d,%d,%s\n", price, area, pool, regions[region])
	}
	for name, rows := range files {
		closed(t, os.WriteFile(filepath.Join(dir, name+".csv"), []byte("price,area,pool,region\n"+rows), 0o600))
	}
}

// The guide's steps train four sites over TLS with their combined schema.
func TestGuideForSitesWithoutPython(t *testing.T) {
	t.Parallel()
	closed(t, build())
	page, err := os.ReadFile("../docs/sites.md")
	closed(t, err)
	_, section, _ := strings.Cut(string(page), "### Sites without Python")
	section, _, _ = strings.Cut(section, "\n### ")
	script := `trap 'kill $(jobs -p) 2>/dev/null || true; wait' EXIT` + "\n"
	for _, block := range shell.FindAllStringSubmatch(section, -1) {
		script += block[1]
	}
	dir, bin := t.TempDir(), t.TempDir()
	writeHouses(t, dir)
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
	score := regexp.MustCompile(`R² (\S+) \(200 rows with a label\)`).FindSubmatch(out)
	if err != nil || score == nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if r2, _ := strconv.ParseFloat(string(score[1]), 64); r2 < 0.97 || !strings.Contains(string(out), "tls://") || strings.Contains(string(out), "warning") {
		t.Errorf("want an R² of 0.97 over TLS, and no warning:\n%s", out)
	}
}
