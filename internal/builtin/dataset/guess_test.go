package dataset

import (
	"os"
	"path/filepath"
	"testing"
)

func TestGuessWithTimesOfDay(t *testing.T) {
	for text, want := range map[string]string{
		"time,load\n2024-01-31 12:30:00,0.5\n": "csv",
		"7;31.01.2024 12:30;0,5\n":             "csv",
		"1/31/24 12:30\t0.5\n":                 "csv",
		"-1.0 12:30\n":                         "libsvm",
		"1.0e-0 12:30\n":                       "libsvm",
	} {
		path := filepath.Join(t.TempDir(), "data")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := Guess(path); got != want {
			t.Errorf("%q: got %s (%v), want %s", text, got, err, want)
		}
	}
}
