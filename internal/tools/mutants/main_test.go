package main

import (
	"strings"
	"testing"

	"tributary/internal/test/tier"
)

func TestSearchListsTheSurvivors(t *testing.T) {
	tier.Long(t)
	const want = `testdata/sample/sample.go:12:	clamp	n == 5	true in 1 tests, of which 1 ran
testdata/sample/sample.go:12:	clamp	n > 9	true in 0 tests, of which 0 ran
3 mutants: 3 tried, 1 caught, 2 left
`
	var out strings.Builder
	if err := (search{folder: "testdata/sample", tests: "."}).run(t.Context(), &out); err != nil || out.String() != want {
		t.Errorf("got %v and\n%s", err, &out)
	}
}
