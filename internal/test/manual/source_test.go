package manual

// These tests read the source of many packages. They are here because any edit repeats this package's tests anyway.

import (
	"bytes"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestAllBubblesUseThisPackage(t *testing.T) {
	err := filepath.WalkDir("..", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || slices.Contains([]string{"bubble", "manual"}, filepath.Base(filepath.Dir(path))) {
			return err
		}
		text, err := os.ReadFile(path)
		if bytes.Contains(text, []byte("synctest.Test")) {
			t.Errorf("%s calls synctest.Test, which can crash under the race detector: call Test of tributary/internal/test/bubble", path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// The code that computes a shard's state calls no function whose result depends on the processor.
func TestShardsArePortable(t *testing.T) {
	varying := regexp.MustCompile(`\bmath\.(Exp|Exp2|Expm1|Log|Log2|Log10|Log1p|Pow|Hypot|Cbrt|Erf\w*|Gamma|Lgamma|(Sin|Cos|Tan|Asin|Acos|Atan)\w*)\(`)
	for _, pattern := range []string{"optim/*", "fedopt/*", "shard/*", "shard/internal/*/*", "internal/core/aggregate/*", "internal/core/table/*",
		"internal/core/privacy/mean", "internal/core/privacy/noise", "internal/base/rng/*", "internal/base/seeded/*", "internal/base/solve/*", "internal/base/vec/*"} {
		files, _ := filepath.Glob("../" + pattern + ".go")
		if len(files) == 0 {
			t.Errorf("no file matches %s", pattern)
		}
		for _, file := range files {
			source, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			if call := varying.Find(source); call != nil && !strings.HasSuffix(file, "_test.go") {
				t.Errorf("%s calls %s): use package portable", file, call)
			}
		}
	}
}

// Servers and Go clients link neither the library for Parquet nor the one for Excel.
func TestFileLibrariesStayOut(t *testing.T) {
	imports(t) // The test cache does not see what go list reads.
	out, err := exec.Command("go", "list", "-deps", "tributary/cluster/...", "tributary/internal/server/...", "tributary/client", "tributary/internal/builtin/dataset", "tributary/sim/local").Output()
	if err != nil {
		t.Fatal(err)
	}
	if deps := string(out); !strings.Contains(deps, "tributary/shard\n") || strings.Contains(deps, "parquet") || strings.Contains(deps, "excelize") {
		t.Errorf("want the servers' packages and nothing of Parquet or Excel, got:\n%s", deps)
	}
}
