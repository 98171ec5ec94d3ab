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
	for sets, want := range map[string]string{
		"data.client=region": "data.client (region): every rank draws from all rows",
		"data.client=region data.partition.kind=natural ranks=3":   "",
		"objective=ldr optimizer.rule=momo":                        "ldr falls below 0, where momo stops descending",
		"objective=aldr optimizer.rule=sania_adam_sqr":             "aldr falls below 0",
		"objective=ldr optimizer.rule=momo optimizer.hyper.lb=-10": "",
		"objective=acls optimizer.rule=momo":                       "",
	} {
		task, err := NewTask(objectiveJob(t, "plain", append(strings.Fields(sets), "data.name=csv", "data.path="+path)...))
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(task.Warnings(), "\n"); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: got %q", sets, got)
		}
	}
}
