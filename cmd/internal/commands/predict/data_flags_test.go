package predict

import (
	"testing"

	"tributary/internal/builtin/dataset"
)

func TestSettingsAreWordedAsFlags(t *testing.T) {
	say := (&DataCmd{File: "data.words.csv"}).wording(&dataset.Summary{Columns: []dataset.ColumnSummary{{Name: "data.label.id"}}})
	for message, want := range map[string]string{
		`with data.ignore, as in --set 'data.ignore=[crp, a b, "it's, [x]"]'`: `with --ignore, as in --ignore crp --ignore 'a b' --ignore 'it'\''s\, [x]'`,
		"data.missing: mean fills them":                                       "--missing mean fills them",
		"data.label: no such column (data.zero_based)":                        "--label: no such column (--zero-based)",
		"if they are amounts, set data.regression=true":                       "if they are amounts, use --regression",
		"data.words=net_rent without data.regression":                         "--words net_rent without --regression",
		"tables are read with data.name: csv":                                 "tables are read with --format csv",
		`data.words.csv: data.label.id and metadata.label have "data.sheet"`:  `data.words.csv: data.label.id and metadata.label have "data.sheet"`,
	} {
		if got := say.text(message); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
