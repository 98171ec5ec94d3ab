package predict

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tributary/internal/builtin/dataset"
)

func TestDataSavesSchemaAndParts(t *testing.T) {
	t.Chdir(t.TempDir())
	table := "patient,age,outcome\n" + strings.Repeat("secret-name,20,well\nother-name,60,ill\n", 10)
	for name, text := range map[string]string{"all.csv": table, "sim.yaml": "federated: {clients: 2}", "plain.yaml": "steps: 5"} {
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	run := func(out, split string) error {
		return (&DataCmd{File: "all.csv", Ignore: []string{"patient"}, Out: out, Split: split}).Run()
	}
	for _, x := range [][3]string{{"schema.json", "", "schema.json"}, {"parts", "sim.yaml", filepath.Join("parts", "schema.json")}} {
		if err := run(x[0], x[1]); err != nil {
			t.Fatal(err)
		}
		text := read(t, x[2])
		if s, err := dataset.DecodeSchema(text); err != nil || s.Columns[0].Max != 60 || s.Columns[0].Mean[0] != 40 || strings.Contains(string(text), "secret") {
			t.Errorf("%v: %s", err, text)
		}
	}
	if part := string(read(t, filepath.Join("parts", "client-1.csv"))); !strings.HasPrefix(part, "age,outcome\n") || strings.Count(part, "\n") != 9 {
		t.Errorf("client 1 has:\n%s", part)
	}
	wantLine(t, run("all.csv", ""), "would be overwritten")
	wantLine(t, run("", "sim.yaml"), "-o")
	wantLine(t, run("parts", "plain.yaml"), "the section federated")
}
