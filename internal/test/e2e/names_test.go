package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// The program calls itself what people typed, in errors, help and commands to go on with.
func TestNames(t *testing.T) {
	t.Parallel()
	if err := build(); err != nil {
		t.Fatal(err)
	}
	run := t.TempDir()
	for _, name := range []string{"job.yaml", "rounds.jsonl"} { // a simulation
		if err := os.WriteFile(filepath.Join(run, name), nil, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		arg0 string
		args []string
		want string
	}{
		{"tributary", []string{"--help"}, "Usage: tributary <command>"},
		{"tributary", []string{"up", "--stepz"}, "tributary: unknown flag --stepz; see tributary up --help"},
		{"bin/tributary", []string{"upp"}, "see bin/tributary --help"},
		{"bin/ps", []string{"up", "--resume", run}, "resume with bin/ps simulate --resume " + run},
		{"tributary", []string{"up", "--resume", run}, "resume with tributary simulate --resume " + run},
		{"tributary", []string{"worker", "run"}, "see tributary worker run --help"},
		{"tributary", []string{"completion", "bash"}, "complete -o default -F _tributary_tributary tributary"},
		{"/opt/ps", []string{"predict", "--help"}, "as ps up, ps model and ps simulate"},
		{"ps", []string{"keys", "my keys"}, "--gossip-key '@" + run + "/my keys/gossip.key'"},
	} {
		cmd := exec.Command(filepath.Join(binDir, "ps"), c.args...)
		cmd.Args[0], cmd.Env, cmd.Dir = c.arg0, environment(t), run
		out, _ := cmd.CombinedOutput() // most of them are mistakes
		if !strings.Contains(string(out), c.want) {
			t.Errorf("%s %s does not say %q:\n%s", c.arg0, strings.Join(c.args, " "), c.want, out)
		}
	}
}
