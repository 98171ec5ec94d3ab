package up

import (
	"fmt"
	"strings"
	"testing"
)

func wantLine(t *testing.T, err error, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if got := fmt.Sprint(err); !strings.Contains(got, text) || strings.Contains(got, "\n") {
			t.Errorf("got %v, want one line with %q", err, text)
		}
	}
}
