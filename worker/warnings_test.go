package worker

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestWarnings(t *testing.T) {
	table, path := "age,region,sex,code,gain,label\n", filepath.Join(t.TempDir(), "people.csv")
	for i := range 30 {
		table += fmt.Sprintf("%d,%c,%c,%d,%d,%d\n", i*i, "nsw"[i%3], "mf"[i%2], 1+i%2, i%3-1, i/15)
	}
	if err := os.WriteFile(path, []byte(table), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, x := range []struct{ loss, columns, want string }{
		{"plain", "weights: code", ""},
		{"plain", "wieghts: code", `did you mean "weights"?`},
		{"ldr", "weights: gain", "has -1"},
		{"ctr_welfare", "bid: age, auction: region, target: code", ""},
		{"ctr_welfare", "bid: sex, auction: region", "data.columns.bid (sex): has words"},
		{"road", "group: sex", ""},
		{"road", "group: code", "two groups"},
		{"road", "group: region", "two groups"},
		{"nce", "log_density: gain", ""},
	} {
		task, err := NewTask(objectiveJob(t, x.loss, "data.name=csv", "data.path="+path, "data.columns={"+x.columns+"}"))
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(task.Warnings(), "\n"); !strings.Contains(got, x.want) || x.want == "" && got != "" {
			t.Errorf("%v: got %q", x, got)
		}
	}
}
