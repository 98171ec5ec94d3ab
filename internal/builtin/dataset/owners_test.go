package dataset

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// An owner that is spelled in two ways is two, which the summary says.
func TestOwnersAlike(t *testing.T) {
	for other, noted := range map[string]bool{"Su\u0308d": true, "s\u00fcd": true, "S\u00fcd.": true, "West": false} {
		path := filepath.Join(t.TempDir(), "people.csv")
		table := "age,region,label\n" + strings.Repeat("31,S\u00fcd,a\n47,Nord,b\n", 10) + "25," + other + ",a\n"
		if err := os.WriteFile(path, []byte(table), 0o600); err != nil {
			t.Fatal(err)
		}
		set, err := Source{Name: "csv", Path: path, Client: "region"}.Load(1)
		if err != nil {
			t.Fatal(err)
		}
		if line := set.Summary.Line(); strings.Contains(line, "look alike, and are different owners") != noted {
			t.Errorf("%+q: %s", other, line)
		}
	}
}
