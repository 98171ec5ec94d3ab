package main

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"
)

// TestMain lets the test binary act as the program, because printing help exits the process.
func TestMain(m *testing.M) {
	if os.Getenv("PS_TEST_MAIN") != "" {
		os.Args[0] = "ps"
		main()
	}
	os.Exit(m.Run())
}

func output(t *testing.T, args ...string) string {
	t.Helper()
	c := exec.Command(os.Args[0], args...)
	c.Env = append(os.Environ(), "PS_TEST_MAIN=1")
	out, err := c.Output()
	if err != nil {
		t.Fatalf("ps %v: %v", args, err)
	}
	return string(out)
}

// usageError runs a command line that must exit with status 2 and print only to standard error, and returns that text.
func usageError(t *testing.T, args ...string) string {
	t.Helper()
	c := exec.Command(os.Args[0], args...)
	c.Env = append(os.Environ(), "PS_TEST_MAIN=1")
	var stderr strings.Builder
	c.Stderr = &stderr
	if out, err := c.Output(); c.ProcessState.ExitCode() != 2 || len(out) > 0 {
		t.Errorf("ps %v: got %v and the output %q, want status 2 and no output", args, err, out)
	}
	return stderr.String()
}

func TestNoArgumentsPrintTheHelp(t *testing.T) {
	if got, want := usageError(t), output(t, "--help"); got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

func TestUnknownCommandsGetASuggestion(t *testing.T) {
	for line, want := range map[string]string{"train x.py": "run", "src/x.py --lr 1": "run", "drian ps-1": "drain"} {
		got := usageError(t, strings.Fields(line)...)
		if !strings.Contains(got, `"`+want+`"`) || want == "run" && strings.Contains(got, "drain") {
			t.Errorf("ps %s: got %q, want the suggestion %s", line, got, want)
		}
	}
}

func TestHelpAndVersionCommands(t *testing.T) {
	for command, flag := range map[string]string{"help": "--help", "help run": "run --help", "help bench step": "bench step --help", "version": "--version"} {
		if got, want := output(t, strings.Fields(command)...), output(t, strings.Fields(flag)...); got != want || got == "" {
			t.Errorf("ps %s prints %q, want %q", command, got, want)
		}
	}
}

func TestOverviewHasEveryCommandInAGroup(t *testing.T) {
	text := output(t, "--help")
	groups := regexp.MustCompile(`(?m)^[\w ]+:$`).FindAllString(text, -1)
	if want := []string{"Examples:", "Train:", "Operate a job:", "Operate a cluster:", "Research:", "Measure:"}; !slices.Equal(groups, want) || !strings.Contains(text, "PyTorch") {
		t.Errorf("the headings are %q, want %q and a line on PyTorch:\n%s", groups, want, text)
	}
	for _, c := range kong.Must(&grammar{}).Model.Children {
		if !strings.Contains(text, "\n  "+c.Name+" ") {
			t.Errorf("the overview lacks the command %s", c.Name)
		}
	}
}

func TestMainCommandsHaveExamplesThatParse(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, file := range []string{"job.yaml", "my.csv"} {
		if err := os.WriteFile(file, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	missing := strings.Fields("run up simulate submit status resume model backup keys")
	for _, c := range kong.Must(&grammar{}).Model.Children {
		if !slices.Contains(missing, c.Name) {
			continue
		}
		for _, example := range strings.Split(c.Detail, "\n  tributary ")[1:] {
			missing = slices.DeleteFunc(missing, func(name string) bool { return name == c.Name })
			if _, err := kong.Must(&grammar{}).Parse(strings.Fields(example)); err != nil {
				t.Errorf("%s: %v", example, err)
			}
		}
	}
	if len(missing) > 0 {
		t.Errorf("these commands have no example: %v", missing)
	}
}

func TestFlagsHavePlaceholdersAndGroups(t *testing.T) {
	vague := regexp.MustCompile(`=(STRING|U?INT|FLOAT|"")|…,\.\.\.`)
	for _, c := range kong.Must(&grammar{}).Model.Leaves(true) {
		for _, f := range c.Flags {
			if !f.Hidden && vague.MatchString(f.String()) {
				t.Errorf("%s %s: want a placeholder that names the value", c.Path(), f)
			}
		}
	}
	grouped := regexp.MustCompile(`(?s)--fresh.*\nHTTP:\s+--http=.*\nConnection:\s+--nats=`)
	if text := output(t, "help", "run"); !grouped.MatchString(text) {
		t.Errorf("the flags are not grouped:\n%s", text)
	}
}
