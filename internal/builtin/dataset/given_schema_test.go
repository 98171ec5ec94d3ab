package dataset

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
)

func TestGivenSchemaHidesTheRows(t *testing.T) {
	sample := Source{Name: "csv", Path: siteFile(t, "patient,age,diagnosis,y\na,20,flu,no\nb,80,cold,yes\n"), Label: "y", ByRange: true}
	write := func() string {
		schema, _, _ := sample.Schema() // So few rows cause doubts.
		text, err := json.Marshal(schema)
		if schema == nil || err != nil {
			t.Fatal(schema, err)
		}
		return siteFile(t, string(text))
	}
	rows := "patient,age,diagnosis,y\n" + strings.Repeat("p,50,flu,no\nq,140,huntington,yes\n", 5)
	s := Source{Name: "csv", Path: siteFile(t, rows), Label: "y", Client: "patient", SchemaFile: write()}
	if _, err := s.Load(1); err == nil || !strings.Contains(err.Error(), `--ignore "patient"`) {
		t.Errorf("a schema with the clients' column: %v", err)
	}
	sample.Ignore = []string{"patient"}
	s.SchemaFile = write()
	set, err := s.Load(1)
	if err != nil {
		t.Fatal(err)
	}
	if text, _ := json.Marshal(set.Schema); strings.Contains(string(text), "huntington") || strings.Contains(string(text), "140") || len(set.Summary.SchemaNotes) == 0 {
		t.Errorf("schema %s, notes %q", text, set.Summary.SchemaNotes)
	}
	for i, owner := range set.Train.Owner {
		want := [][]float32{{0.5, 0, 1}, {2, 0.5, 0.5}}[owner]
		if got := set.Train.X[3*i : 3*i+3]; !slices.Equal(got, want) || set.Train.Y[i] != owner {
			t.Errorf("example %d of client %d: %v, class %d", i, owner, got, set.Train.Y[i])
		}
	}
	s.Path = siteFile(t, rows+"r,50,flu,maybe\n")
	if _, err := s.Load(1); err == nil || !strings.Contains(err.Error(), "10 of the 11 rows") {
		t.Errorf("an unknown label: %v", err)
	}
}
