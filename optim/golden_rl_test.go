package optim

import (
	"encoding/json"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	goldenfile "tributary/internal/test/golden"
)

// rlFile is a file of testdata/golden/rl: cases of one rule, each a trajectory.
type rlFile struct {
	Rule      string
	Tolerance struct{ Rel, Abs float64 }
	Cases     []json.RawMessage
}

// rlReplays replay a case of a file by the rule's name.
var rlReplays = map[string]func(t *testing.T, f *rlFile, raw json.RawMessage){}

// replayRL registers how the cases of a rule are replayed, for an init.
func replayRL(rule string, f func(*testing.T, *rlFile, json.RawMessage)) {
	rlReplays[rule] = f
	withoutGolden[rule] = "cases of another form, in golden_rl_test.go"
}

func readRL(t *testing.T, file string) *rlFile {
	f := new(rlFile)
	goldenfile.Decode(t, file, f)
	if len(f.Cases) == 0 {
		t.Fatalf("%s has no cases", file)
	}
	return f
}

// close checks got against want within the file's tolerance, which is relative to the
// greatest element of want.
func (f *rlFile) close(t *testing.T, what string, got, want []float64) {
	t.Helper()
	if len(got) != len(want) {
		t.Fatalf("%s: %d values, want %d", what, len(got), len(want))
	}
	tol := f.Tolerance.Abs
	for _, x := range want {
		tol = max(tol, f.Tolerance.Abs+f.Tolerance.Rel*math.Abs(x))
	}
	for i, x := range want {
		if !(math.Abs(got[i]-x) <= tol) {
			t.Fatalf("%s: element %d is %v, want %v within %v", what, i, got[i], x, tol)
		}
	}
}

// decode reads a case, in which an unknown field is an error.
func decode(t *testing.T, raw json.RawMessage, x any) {
	t.Helper()
	d := json.NewDecoder(strings.NewReader(string(raw)))
	d.DisallowUnknownFields()
	if err := d.Decode(x); err != nil {
		t.Fatal(err)
	}
}

// Of the folder in TRIBUTARY_GOLDEN the files of update rules are replayed; this package's
// own must all be.
func TestGoldenRL(t *testing.T) {
	dir, own := os.Getenv("TRIBUTARY_GOLDEN"), false
	if dir == "" {
		dir, own = ownGolden, true
	}
	replayed := map[string]bool{}
	for _, file := range goldenIn(t, filepath.Join(dir, "rl")) {
		f := readRL(t, file)
		replay := rlReplays[f.Rule]
		if replay == nil && own {
			t.Errorf("%s: nothing replays %q", file, f.Rule)
		}
		if replay == nil {
			continue
		}
		replayed[f.Rule] = true
		for _, raw := range f.Cases {
			var c struct{ Name string }
			if err := json.Unmarshal(raw, &c); err != nil {
				t.Fatal(err)
			}
			t.Run(f.Rule+"/"+c.Name, func(t *testing.T) { replay(t, f, raw) })
		}
	}
	for rule := range rlReplays {
		if !replayed[rule] {
			t.Errorf("no golden file of %s", rule)
		}
	}
}
