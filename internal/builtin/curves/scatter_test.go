package curves

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// Later trials at the place of the best one do not hide it.
func TestBestTrialIsOnTop(t *testing.T) {
	draw := func(results ...float64) []byte {
		path := filepath.Join(t.TempDir(), "trials.png")
		if err := Scatter(path, "loss", results, 1, false, []Tried{{X: slices.Clone(results)}}); err != nil {
			t.Fatal(err)
		}
		picture, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return picture
	}
	if !bytes.Equal(draw(2, 1), draw(2, 1, 1)) {
		t.Error("a later trial is drawn over the best one")
	}
}
