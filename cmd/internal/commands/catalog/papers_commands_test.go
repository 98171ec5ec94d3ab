package catalog

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"tributary/measure"
)

// hangTimeout ends a command that hangs.
const hangTimeout = 30 * time.Minute

// outcome holds a command's output, and the summary of its run if it has written one.
type outcome struct {
	Output   string
	Digest   string
	Measures []measure.Value
}

// expectation matches the forms that testdata/papers.yaml describes. A bound has three groups: figure, relation and number.
var expectation = regexp.MustCompile(`^(?:status 0, because .+|(.+) ([<>]=) (-?\d+(?:\.\d+)?))$`)

// figure returns the measure with this name, or else the number that the name labels in the output: the mean in a line
// "MEAN ± DEVIATION  name", or the first number after the name. In the name, "…" stands for any text within a line.
func (o outcome) figure(name string) (float64, error) {
	if value, ok := measure.Find(o.Measures, name); ok {
		return value, nil
	}
	label := strings.ReplaceAll(regexp.QuoteMeta(name), "…", ".*?")
	for _, pattern := range []string{`(\S+) ± \S+(?: %)?  ` + label, label + `[ :]+([^\s,;]+)`} {
		if m := regexp.MustCompile(pattern).FindStringSubmatch(o.Output); m != nil {
			return strconv.ParseFloat(m[1], 64)
		}
	}
	return 0, fmt.Errorf("the command reports no %q", name)
}

// check returns an error unless the outcome meets the expectation.
func (o outcome) check(expect string) error {
	m := expectation.FindStringSubmatch(expect)
	if m == nil {
		return fmt.Errorf("%q is no expectation", expect)
	}
	if m[1] == "" {
		return nil
	}
	got, err := o.figure(m[1])
	if err != nil {
		return err
	}
	if bound, _ := strconv.ParseFloat(m[3], 64); m[2] == ">=" && got >= bound || m[2] == "<=" && got <= bound {
		return nil
	}
	return fmt.Errorf("got %v, want %s", got, expect)
}

// checkUnchanged returns an error unless the row states a reason exactly if it has the default job's digest.
func (o outcome) checkUnchanged(defaultDigest, reason string) error {
	switch unchanged := o.Digest == defaultDigest; {
	case unchanged && reason == "":
		return errors.New("the model equals the default job's: choose settings with which the method acts, or give the reason in `unchanged`")
	case !unchanged && reason != "":
		return errors.New("the model differs from the default job's: remove the row from `unchanged`")
	}
	return nil
}

// runCommand runs a command in dir, and returns its output.
func runCommand(t *testing.T, dir, command string) string {
	ctx, cancel := context.WithTimeout(t.Context(), hangTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", "-c", "exec "+command)
	cmd.Dir, cmd.WaitDelay = dir, time.Minute
	output, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", command, err, output)
	}
	t.Logf("%s: %.1f s of CPU time", command, (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds())
	return string(output)
}

// runAsReader makes a command's file and runs the command, in a new folder that has the repository's examples and data.
func runAsReader(t *testing.T, root, command string, file paperFile) outcome {
	dir := t.TempDir()
	for _, name := range []string{"examples", "dataset"} {
		if err := os.Symlink(filepath.Join(root, name), filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	run := func(command string) string {
		command = strings.ReplaceAll(command, "FILE", "'"+filepath.Join(dir, file.Path)+"'")
		if strings.HasPrefix(command, "go ") { // Go needs the module.
			return runCommand(t, root, command)
		}
		return runCommand(t, dir, command)
	}
	for _, prepare := range file.Commands {
		run(prepare)
	}
	o := outcome{Output: run(command)}
	if summaries, _ := filepath.Glob(filepath.Join(dir, "runs", "*", "summary.json")); len(summaries) == 1 {
		text, err := os.ReadFile(summaries[0])
		if err == nil {
			err = json.Unmarshal(text, &o)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return o
}

// Every command of docs/research/papers.md ends with status 0, and meets its row's expectation.
func TestPapersCommands(t *testing.T) {
	if os.Getenv("TRIBUTARY_PAPERS") != "1" {
		t.Skip("needs the programs and torch: run make long-papers")
	}
	root, err := filepath.Abs("../../../..")
	if err != nil {
		t.Fatal(err)
	}
	defaultDigest := runAsReader(t, root, "tributary up", paperFile{}).Digest
	if defaultDigest == "" {
		t.Fatal("the default job reports no digest")
	}
	all, outcomes := registries(), map[string]outcome{} // Several rows have the same command.
	for _, s := range readSections(t) {
		rows, err := s.rows(all[s.Kind])
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range rows {
			if r.Absent != "" {
				continue
			}
			t.Run(s.Kind+":"+r.key(), func(t *testing.T) {
				o, ran := outcomes[r.Command]
				if !ran {
					o = runAsReader(t, root, r.Command, s.file(r))
					outcomes[r.Command] = o
				}
				t.Log(o.Output)
				for _, m := range o.Measures {
					t.Logf("measure %s: %v", m.Name, m.Value)
				}
				if err := o.check(s.expectation(r)); err != nil {
					t.Error(err)
				}
				if err := o.checkUnchanged(defaultDigest, s.Unchanged[r.key()]); err != nil {
					t.Error(err)
				}
				if off := s.Switches[r.key()]; off != "" && runAsReader(t, root, r.Command+" "+off, s.file(r)).Digest == o.Digest {
					t.Errorf("the command does not reach its switch: the model is the same with %s", off)
				}
			})
		}
	}
}

func TestDefaultDigestNeedsAReason(t *testing.T) {
	for row, valid := range map[[2]string]bool{{"default", ""}: false, {"default", "why"}: true, {"other", ""}: true, {"other", "why"}: false} {
		if err := (outcome{Digest: row[0]}).checkUnchanged("default", row[1]); (err == nil) != valid {
			t.Errorf("digest and reason %q: %v", row, err)
		}
	}
}

func TestExpectations(t *testing.T) {
	o := outcome{Output: "plain: loss 3\nours: loss -1.5e-01, gap NaN, then gap 0\n 7.0 ± 0.1  cost 1", Measures: []measure.Value{{Value: 0.4}}}
	o.Measures[0].Name = "accuracy"
	for expect, want := range map[string]bool{
		"accuracy >= 0.4": true, "accuracy >= 0.6": false, "loss <= 1": false, "ours…loss <= -0.1": true, "ours…loss <= -1": false,
		"cost >= 7": true, "gap <= 1": false, "reward <= 1": false, "status 0, because it trains nothing": true, "status 0": false, "": false,
	} {
		if err := o.check(expect); (err == nil) != want {
			t.Errorf("%q: %v", expect, err)
		}
	}
}
