package metrics

import (
	"path/filepath"
	"strings"
	"testing"

	"tributary/internal/core/ledger"
)

func TestMerge(t *testing.T) {
	decision := func(job, n uint64) *ledger.Decision {
		return &ledger.Decision{N: n, Kind: ledger.Close, Step: n - 1, Nonce: job}
	}
	heard := func(job uint64, numbers ...uint64) string {
		j := &Journal{Dir: t.TempDir()}
		for _, n := range numbers {
			if err := j.Add(record(decision(job, n))); err != nil {
				t.Fatal(err)
			}
		}
		return filepath.Join(j.Dir, DecisionsFile)
	}
	var got, want strings.Builder
	for n := range uint64(7) {
		want.Write(append(decision(5, n+1).Encode(), '\n'))
	}
	if err := Merge(&got, []string{heard(5, 1, 2, 6), heard(5, 3, 4, 5, 7), heard(5, 1)}); err != nil || got.String() != want.String() {
		t.Errorf("%v:\n%swant\n%s", err, &got, &want)
	}
	for want, files := range map[string][]string{
		"no file has decision 3": {heard(5, 1, 2, 6), heard(5, 4)},
		"differ in decision 2":   {heard(5, 1, 2), heard(6, 2, 3)},
		"merge.go: ":             {"merge.go"},
	} {
		if err := Merge(&got, files); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}
