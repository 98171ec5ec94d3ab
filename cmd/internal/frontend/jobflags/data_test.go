package jobflags

import (
	"os"
	"path/filepath"
	"testing"
)

// --data accepts a file with any characters in its name, and names the job after it.
func TestDataFlag(t *testing.T) {
	for file, want := range map[string]string{"My wine: red.csv": "my-wine--red", "Säure.csv": "s-ure", "...": "data", "iris": "iris",
		"2024.csv": "2024", "true.csv": "true", "null.csv": "null", "1e3.csv": "1e3", "0x10": "0x10", "2024-01-31.csv": "2024-01-31", "a=@b #c.csv": "a--b--c"} {
		path := filepath.Join(t.TempDir(), file)
		if err := os.WriteFile(path, []byte("a,b\n1,x\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		s, err := (&Flags{Data: path}).Load()
		if err != nil || s.Name != want || s.Data.Name != "csv" || s.Data.Path != path {
			t.Errorf("%s: %+v, %v, want the name %s", file, s, err, want)
		}
		if s, err := (&Flags{Data: path, Set: []string{"name=other"}}).Load(); err != nil || s.Name != "other" {
			t.Errorf("%s with another name: %+v, %v", file, s, err)
		}
	}
	for _, name := range []string{"mnist", "fashion-mnist", "digits"} {
		if s, err := (&Flags{Data: name}).Load(); err != nil || s.Data.Name != name || s.Name != name {
			t.Errorf("%s: %+v, %v", name, s, err)
		}
	}
	if _, err := (&Flags{Data: "./none.csv"}).Load(); err == nil {
		t.Error("a file that is not there is taken for a name")
	}
}
