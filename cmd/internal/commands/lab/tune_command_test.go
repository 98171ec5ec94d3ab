//go:build unix

package lab

import (
	"bytes"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tributary/cmd/internal/frontend/cli"
)

// tuneScript tunes a shell script by grid, and returns what the command printed.
func tuneScript(t *testing.T, c *TuneCmd, script string, over ...string) (string, error) {
	var out strings.Builder
	defer func(was io.Writer) { cli.Out = was }(cli.Out)
	cli.Out = &out
	c.RunFlags = brief(filepath.Join(t.TempDir(), "run")).RunFlags
	c.Command, c.Over, c.By, c.Set = []string{"sh", "-c", script}, over, "grid", []string{"servers=1"}
	err := c.Run(t.Context())
	return out.String(), err
}

func TestTuneStoresNoSecret(t *testing.T) {
	c := &TuneCmd{}
	out, err := tuneScript(t, c, "echo loss={depth}; true --api-key swordfish --db opensesame", "depth=1,2")
	if err != nil || !strings.Contains(out, "echo loss=1; true --api-key swordfish") {
		t.Fatalf("%v; want the whole command of the best trial in\n%s", err, out)
	}
	err = filepath.WalkDir(c.Dir, func(path string, e fs.DirEntry, err error) error {
		if text, _ := os.ReadFile(path); bytes.Contains(text, []byte("swordfish")) || bytes.Contains(text, []byte("opensesame")) {
			t.Errorf("%s has a secret", path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestTuneAsksForTheDirection(t *testing.T) {
	const script = `case "{depth} $*" in "2 --amp") echo "F1 score: 0.93";; *) echo "F1 score: 0.4";; esac`
	_, err := tuneScript(t, &TuneCmd{}, script, "depth=1..2", "amp=flag")
	wantLine(t, err, `the line "F1 score: 0.`, "--maximise f1_score")
	for goal, want := range map[*TuneCmd][]string{
		{Maximise: "F1 score"}: {`from the line "F1 score: 0.`, "; higher is better\n", ": depth=2 amp=--amp, in"},
		{Minimise: "loss"}:     {"reported       loss 0.4; lower is better\n"},
	} {
		out, err := tuneScript(t, goal, script, "depth=1..2", "amp=flag")
		for _, text := range want {
			if err != nil || !strings.Contains(out, text) {
				t.Errorf("%v; no %q in\n%s", err, text, out)
			}
		}
	}
}

func TestTuneComparesValidationLosses(t *testing.T) {
	out, err := tuneScript(t, &TuneCmd{}, "echo loss: $((9 - {depth})) - val_loss: {depth}", "depth=1,2")
	if err != nil || !strings.Contains(out, ": depth=1, in") {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestTuneWarnsOfUnusedSettings(t *testing.T) {
	out, err := tuneScript(t, &TuneCmd{}, "echo loss=1", "depth=1,2")
	if err != nil || !strings.Contains(out, "does not pass depth on") || !strings.Contains(out, "all trials have the same result") {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestIntegersStayIntegers(t *testing.T) {
	for text, want := range map[string]bool{"1..2": true, "16..128": true, "1e2..1e4": true, "linear:-3..3": true, "1e6..1e9": true,
		"1000000..100000000": true, "0..1": false, "1.0..2": false, "1e-3..1e0": false, "1..2.5": false} {
		o, err := commandDimension("n=" + text)
		if setting := o.Text(o.At(0.37)); err != nil || strings.ContainsAny(setting, ".e") == want {
			t.Errorf("%s gives %s, %v", text, setting, err)
		}
	}
}
