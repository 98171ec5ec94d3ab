package train

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// This package does not depend on servers, networks or jobs.
func TestDeps(t *testing.T) {
	out, err := exec.Command("go", "list", "-deps", ".").Output()
	if err != nil {
		t.Fatal(err)
	}
	allowed := []string{"tributary/internal/builtin/train", "tributary/layout", "tributary/internal/base/rng", "tributary/internal/base/vec"}
	for _, pkg := range strings.Fields(string(out)) {
		if strings.HasPrefix(pkg, "tributary/") && !slices.Contains(allowed, pkg) || strings.HasPrefix(pkg, "net/") && pkg != "net/url" {
			t.Errorf("train depends on %s", pkg)
		}
	}
}
