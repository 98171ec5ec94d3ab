package compare

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// writeFiles writes files below the working directory, given as pairs of name and text.
func writeFiles(t *testing.T, pairs ...string) {
	t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		if err := errors.Join(os.MkdirAll(filepath.Dir(pairs[i]), 0o755), os.WriteFile(pairs[i], []byte(pairs[i+1]), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
}

func wantLine(t *testing.T, err error, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if got := fmt.Sprint(err); !strings.Contains(got, text) || strings.Contains(got, "\n") {
			t.Errorf("got %v, want one line with %q", err, text)
		}
	}
}
