package docs

import (
	"path/filepath"
	"strings"
	"testing"

	"tributary/internal/pagetest"
)

// Pages, examples and the Python package call the program tributary: in a shell, `ps serve` runs the system's ps.
func TestCommandName(t *testing.T) {
	texts := pages(t)
	for _, pattern := range []string{"../python/tributary/*.py", "../examples/*/*.py", "../examples/*/*.yaml"} {
		names, err := filepath.Glob(pattern)
		if err != nil || len(names) == 0 {
			t.Fatalf("%s: %d files, %v", pattern, len(names), err)
		}
		for _, name := range names {
			texts[name] = read(t, name)
		}
	}
	for name, text := range texts {
		for i, line := range strings.Split(text, "\n") {
			if want := pagetest.Installed(line); want != line {
				t.Errorf("%s:%d: write: %s", name, i+1, want)
			}
		}
	}
}
