package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"tributary/internal/test/tier"
)

// TestReleasedByLaterVersion builds the program with a further field in everything that is
// stored, and one of jobs whose default is not zero. It opens the stores of released versions,
// which lack the fields, and today's program goes on with what it stored itself.
func TestReleasedByLaterVersion(t *testing.T) {
	tier.Long(t)
	const later = "later"
	const field = "OfALaterVersion"
	tags := "`json:\"of_a_later_version\" yaml:\"of_a_later_version\"`"
	files := map[string]string{}
	change := func(file, pattern, more string) {
		t.Helper()
		path, err := filepath.Abs(filepath.Join("../../..", file))
		if err != nil {
			t.Fatal(err)
		}
		text, ok := files[path]
		if !ok {
			b, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			text = string(b)
		}
		at := regexp.MustCompile(pattern).FindStringIndex(text)
		if at == nil {
			t.Fatalf("%s has no %s", file, pattern)
		}
		files[path] = text[:at[1]] + more + text[at[1]:]
	}
	for file, types := range map[string]string{
		"job/spec.go": "Spec", "job/record.go": "Record DataRecord", "internal/core/ledger/ledger.go": "Decision",
		"checkpoint/format.go": "Manifest", "internal/sim/federated/journal.go": "place",
	} {
		for name := range strings.FieldsSeq(types) {
			change(file, `type `+name+` struct \{\n`, field+" string "+tags+"\n")
		}
	}
	change("job/spec.go", `func Default\(\) \*Spec \{\n\treturn &Spec\{\n`, field+`: "new",`+"\n")
	change("job/absent.go", `return &Spec\{\n`, field+`: "as before",`+"\n")
	change("job/former.go", `var formerDefaults = \[\]formerDefault\{\n`, `{"of_a_later_version", currentDefaults, func(s *Spec, old *Record) {
		swap(&s.`+field+`, "new", old.Spec.`+field+`, "as before")
	}},`+"\n")

	dir, replace := t.TempDir(), map[string]string{}
	for path, text := range files {
		replace[path] = filepath.Join(dir, fmt.Sprintf("%d.go", len(replace)))
		if err := os.WriteFile(replace[path], []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	b, err := json.Marshal(map[string]any{"Replace": replace})
	overlay := filepath.Join(dir, "overlay.json")
	if err == nil {
		err = os.WriteFile(overlay, b, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("go", "build", "-overlay", overlay, "-o", filepath.Join(binDir, later)+string(filepath.Separator), "./cmd/ps", "./cmd/worker")
	cmd.Dir = "../../.."
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", cmd.Args, err, out)
	}
	t.Run("opens", func(t *testing.T) { openReleased(t, later, tier.IsSoak()) })

	if err := buildPlain(); err != nil {
		t.Fatal(err)
	}
	s := &stored{t: t, bin: later, dir: t.TempDir()}
	unpack(t, released+"/b13a6a2.tar.gz", s.dir)
	s.up()
	text, err := os.ReadFile(filepath.Join(s.path("up"), "job.yaml"))
	if err != nil || !strings.Contains(string(text), "of_a_later_version: as before") {
		t.Errorf("the later version saved %v\n%s", err, text)
	}
	s.bin = plain
	out := s.start("back", "ps", "up", "--plain", "--resume", s.path("up"), "--set", "steps=1200").succeeds()
	if !strings.Contains(out, "finished after 1200 of 1200 steps") {
		t.Errorf("today's program after the later one:\n%s", out)
	}
}
