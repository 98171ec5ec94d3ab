package main

import (
	"strings"
	"testing"

	"tributary/internal/test/tier"
)

func TestExamples(t *testing.T) {
	tier.Long(t)
	examples["papers"] = func(r *run) error { return papers(r, t.TempDir(), nil) }
	for name, example := range examples {
		var out strings.Builder
		if err := example(&run{t.Context(), &out, true, 0}); err != nil || out.Len() == 0 || strings.Contains(out.String(), "NaN") {
			t.Errorf("%s: %v\n%s", name, err, &out)
		}
	}
}
