package catalog

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"tributary/cmd/internal/frontend/jobflags"
	"tributary/job/plan"
	"tributary/objective"
	"tributary/worker"
)

// tableRow matches a row of docs/research/papers.md that promises a data file, with its name, its kind and the arguments of its command.
var tableRow = regexp.MustCompile("(?m)^\\| \\[?`?([^|`\\]]+).*? \\| ([a-z ]+) \\|.* \\| `tributary (?:up|simulate) (.*)` \\|.*[|,] data file \\|$")

// Each row of docs/research/papers.md that promises a data file compiles on a CSV file, and trains there unless it has rounds.
// python/tests/test_papers.py checks the rows that promise PyTorch.
func TestPapersTakeTables(t *testing.T) {
	t.Chdir("../../../..")
	page, err := os.ReadFile("docs/research/papers.md")
	if err != nil {
		t.Fatal(err)
	}
	table, csv := filepath.Join(t.TempDir(), "table.csv"), "a,b,bit,lot,amount,label\n"
	for i := range 400 {
		csv += fmt.Sprintf("%d.5,%d.25,%d,%d,%d.5,%d\n", i/2%7, i/2%11, i%2, i/8, i/2%5, i/2%7/4)
	}
	if err := os.WriteFile(table, []byte(csv), 0o644); err != nil {
		t.Fatal(err)
	}
	rows := tableRow.FindAllStringSubmatch(string(page), -1)
	if len(rows) < 150 {
		t.Errorf("only %d rows promise a data file", len(rows))
	}
	if err := trainOnTable(t, table, "cdan", "loss", "--set objective=cdan --set data.columns.target_domain=bit"); !strings.Contains(fmt.Sprint(err), "data.target") {
		t.Errorf("a column as the target domain: %v", err)
	}
	for _, row := range rows {
		if err := trainOnTable(t, table, row[1], row[2], row[3]); err != nil {
			t.Errorf("%s: %v", row[1], err)
		}
	}
}

func trainOnTable(t *testing.T, table, name, kind, arguments string) error {
	flags, needsFile := jobflags.Flags{Data: table}, strings.Contains(arguments, "=FILE")
	if first, _, _ := strings.Cut(arguments, " "); first != "--set" {
		flags.File = first
		if first == "examples/federated/digits.yaml" {
			flags.Set = []string{"federated.partition.kind=iid"}
		}
	}
	flags.Set = append(flags.Set, strings.Fields(map[string]string{"DiLoCo": "diloco.fragments=2"}[name])...)
	for _, m := range setFlag.FindAllStringSubmatch(arguments, -1) {
		set := m[1] + m[2]
		rule, isObjective := strings.CutPrefix(set, "objective=")
		d, _ := objective.Lookup(rule)
		switch {
		case isObjective && kind == "optimizer": // The command shows the optimizer on a built-in game.
			if !strings.Contains(arguments, "optimizer") {
				flags.Set = append(flags.Set, "optimizer.rule="+name)
			}
		case strings.HasSuffix(set, "=@FILE"): // The job trains with the default here, and with the file in TestPapersCommands.
		case !strings.HasPrefix(set, "data.name="):
			flags.Set = append(flags.Set, set)
		}
		for _, column := range d.Columns {
			source := map[string]string{"list": "lot", "auction": "lot", "group": "bit", "counterpart": "bit"}[column]
			if column == objective.TargetDomain {
				flags.Set = append(flags.Set, "data.target="+table)
				continue
			}
			flags.Set = append(flags.Set, "data.columns."+column+"="+cmp.Or(source, "amount"))
		}
	}
	spec, err := flags.Load()
	if err != nil || needsFile {
		return err
	}
	task, err := worker.NewTask(spec)
	if err == nil {
		err = task.CheckData()
	}
	if err != nil {
		return err
	}
	if spec.Kind().HasRounds() || spec.Staleness != 0 || !spec.Encoding.Exact() {
		rec, err := task.Record()
		if err == nil {
			_, err = plan.CompileAlone(rec)
		}
		return err
	}
	stop := errors.New("trained")
	spec.Eval.Every = 2
	if _, err := task.RunLocal(t.Context(), func(worker.Evaluated) error { return stop }); !errors.Is(err, stop) {
		return cmp.Or(err, errors.New("no evaluation"))
	}
	return nil
}
