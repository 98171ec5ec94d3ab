package predict

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestCombiningSparesTablesAndPrintsWarnings(t *testing.T) {
	t.Chdir(t.TempDir())
	const north = "x,y\n1,no\n2,no\n"
	for name, text := range map[string]string{"north.csv": north, "south.csv": "x,y\n3,0\n4,1\n", "empty": "", "rows.json": `{"x":[1],"y":[2]}`, "binary": "PAR1\x00\x00"} {
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for _, site := range []string{"north", "south"} {
		printedBy(t, (&DataCmd{File: site + ".csv", Out: site + ".json"}).Run)
	}
	combine := func(second, out string) *DataCmd {
		return &DataCmd{File: "north.json", More: []string{second}, Out: out}
	}
	wantLine(t, combine("south.json", "north.csv").Run(), "north.csv exists and is not a schema")
	if got := string(read(t, "north.csv")); got != north {
		t.Errorf("the table is now %q", got)
	}
	for range 2 { // The second run replaces a schema.
		if out, _ := printedBy(t, combine("south.json", "empty").Run); !strings.Contains(out, "\nwarning: column \"y\" has numbers") {
			t.Errorf("got %s", out)
		}
	}
	for _, table := range []string{"south.csv", "rows.json", "binary"} {
		wantLine(t, combine(table, "new.json").Run(), table+" is not a schema", "tributary data "+table+" -o SITE.json")
	}
	wantLine(t, combine("absent.json", "new.json").Run(), "open absent.json")
	if got := fmt.Sprint((&DataCmd{File: "north.csv", Label: "y", JSON: true}).Run()); !strings.Contains(got, "with --label\n") || !strings.Contains(got, "add -o SITE.json") {
		t.Errorf("got %s", got)
	}
}
