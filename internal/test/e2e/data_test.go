package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"tributary/measure"
)

// passengers is a table as people have them, with words, gaps and names, and its
// lines below the header.
func passengers(rows int) (header string, lines []string) {
	for i := range rows {
		sex := []string{"female", "male", "male"}[i%3]
		survived := i%3 == 0
		if i*i%11 == 3 {
			survived = !survived
		}
		lines = append(lines, fmt.Sprintf("%d,\"%s, %d\",%s,%s,%d.5,%t", i, sex, i, sex, []string{"", "22", "38"}[i%7%3], i*i%83, survived))
	}
	return "PassengerId,Name,Sex,Age,Fare,Survived", lines
}

// TestOwnData: a model of one's own file scores as well in ps predict as it did
// in training, on the same rows; a file that has changed is refused.
func TestOwnData(t *testing.T) {
	t.Parallel()
	header, lines := passengers(300)
	file := writeText(t, "\ufeff"+header+"\r\n"+strings.Join(lines, "\r\n")+"\r\n")

	p := start(t, "data", "ps", "data", file)
	if code, _ := p.exits(patience); code != 1 {
		t.Errorf("ps data: exit code %d, want 1", code)
	}
	for _, want := range []string{"300 rows", "as in --ignore PassengerId --ignore Name", "more than 64 different words in Name: leave out", "rows lack cells, by column: Age"} {
		p.says(want, 0)
	}
	start(t, "data", "ps", "data", file, "--ignore", "PassengerId", "--ignore", "Name", "--missing", "mean").says("Sex          words: 2 features", patience)

	dir := filepath.Join(t.TempDir(), "run")
	out := start(t, "up", "ps", "up", "--data", file, "--set", "data.ignore=[PassengerId, Name]", "--set", "data.missing=mean", "--set", "steps=60", "--dir", dir).succeeds()
	if !strings.Contains(out, "300 rows, 4 features; Survived is one of 2 classes: false (") {
		t.Errorf("ps up does not say what it reads:\n%s", out)
	}
	var summary struct{ Measures []measure.Value }
	b, err := os.ReadFile(filepath.Join(dir, "summary.json"))
	if err == nil {
		err = json.Unmarshal(b, &summary)
	}
	if err != nil {
		t.Fatal(err)
	}
	var test []string
	eachLine(t, filepath.Join(dir, "log.jsonl"), func(line map[string]any) {
		if line["msg"] == "split" {
			for _, i := range line["test"].([]any) {
				test = append(test, lines[int(i.(float64))])
			}
		}
	})
	rows := writeText(t, header+"\n"+strings.Join(test, "\n"))
	out = start(t, "predict", "ps", "predict", filepath.Join(dir, "model.safetensors"), rows).succeeds()
	if want := fmt.Sprintf("accuracy %.2f %% (", 100*summary.Measures[0].Value); !strings.Contains(out, want) || strings.Count(out, "\n") != len(test)+2 {
		t.Errorf("ps predict gives other than %q for %d rows:\n%s", want, len(test), out)
	}

	lines = slices.Delete(lines, 7, 8)
	if err := os.WriteFile(file, []byte(header+"\n"+strings.Join(lines, "\n")), 0o644); err != nil {
		t.Fatal(err)
	}
	p = start(t, "resume", "ps", "up", "--resume", dir, "--set", "steps=120")
	if code, _ := p.exits(patience); code != 1 {
		t.Errorf("ps up --resume with another file: exit code %d, want 1", code)
	}
	p.says("other data than the job's: "+file+" has 299 rows here (digest ", 0)
	p.says("), and the job was submitted with 300 (digest ", 0)
}

// TestDataReadOnce: the workers of a process share its data, so that even what
// can be read only once will do.
func TestDataReadOnce(t *testing.T) {
	t.Parallel()
	if err := build(); err != nil {
		t.Fatal(err)
	}
	header, lines := passengers(100)
	cmd := exec.Command(filepath.Join(binDir, "ps"), "up", "--data", "/dev/stdin", "--set", "data.ignore=[PassengerId, Name]", "--set", "data.missing=mean", "--set", "steps=40",
		"--set", "workers=4", "--dir", filepath.Join(t.TempDir(), "run"))
	cmd.Env = environment(t)
	cmd.Stdin = strings.NewReader(header + "\n" + strings.Join(lines, "\n")) // a pipe
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "finished after 40 of 40 steps") {
		t.Errorf("%v:\n%s", err, out)
	}
}

// TestWorkerWithOtherData: in a cluster a worker whose copy of the file differs
// is refused, and the job goes on with one that has the right one.
func TestWorkerWithOtherData(t *testing.T) {
	t.Parallel()
	header, lines := passengers(100)
	whole := header + "\n" + strings.Join(lines, "\n")
	file := writeText(t, whole)
	r := newRig(t, smallJob(t, "name=own", "steps=20", "servers=1", "workers=1", "data.name=csv", "data.path="+file, "data.ignore=[PassengerId, Name]", "data.missing=mean"))
	if err := os.WriteFile(file, []byte(strings.Replace(whole, ",male,", ",female,", 1)), 0o644); err != nil {
		t.Fatal(err)
	}
	p := r.worker("w1")
	if code, _ := p.exits(patience); code != 1 {
		t.Errorf("exit code %d of a worker with other data, want 1", code)
	}
	p.says("other data than the job's: "+file+" has 100 rows here (digest ", 0)
	if err := os.WriteFile(file, []byte(whole), 0o644); err != nil {
		t.Fatal(err)
	}
	r.worker("w2")
	r.final()
	model := filepath.Join(r.dir, "own.safetensors")
	start(t, "model", "ps", "model", "own", "--no-eval", "-o", model, "--nats", r.url).succeeds()
	start(t, "predict", "ps", "predict", model, file).says("of 100 rows with a label)", patience)
	r.end()
}
