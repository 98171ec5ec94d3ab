package dataset

import (
	"bytes"
	"os"
	"testing"
)

// Go embeds only files below a package's folder, so the examples have a copy.
func TestExamplesHaveTheBuiltInDigits(t *testing.T) {
	if sample, err := os.ReadFile("../../../examples/data/digits.csv.gz"); err != nil || !bytes.Equal(sample, digitsFile) {
		t.Errorf("the files differ: %v", err)
	}
}
