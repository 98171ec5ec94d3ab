package localrun

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

func TestJobsBelongToTheCommandThatMadeThem(t *testing.T) {
	r := &Run{Dir: filepath.Join(t.TempDir(), "runs", "gan")}
	launch := func(command string, jobs ...string) {
		t.Helper()
		if command != "" { // Release 0.10.0 noted nothing.
			if err := r.NoteCommand(command); err != nil {
				t.Fatal(err)
			}
		}
		for _, job := range jobs {
			if err := os.MkdirAll(filepath.Join(r.Dir, "cluster", "ps-1", job), 0o700); err != nil {
				t.Fatal(err)
			}
		}
	}
	expect := func(command, want string) {
		t.Helper()
		if got := fmt.Sprint(r.JobsOf(command)); got != want {
			t.Errorf("%s has %s, want %s", command, got, want)
		}
	}
	launch("", "critic", "generator")
	expect("gan", "[critic generator] []")
	launch("second", "second", "teacher")
	launch("third")
	expect("gan", "[critic generator] [second teacher]")
	expect("second", "[second teacher] [critic generator]")
	expect("teacher", "[teacher] [critic generator second]")
	expect("third", "[] [critic generator second teacher]")
}
