package job

import (
	"slices"
	"testing"

	"tributary/internal/builtin/dataset"
)

func TestEveryDataSetIsDescribed(t *testing.T) {
	if got := dataNames(); !slices.Equal(got, dataset.Names) {
		t.Errorf("jobs know the data sets %v, package dataset has %v", got, dataset.Names)
	}
}
