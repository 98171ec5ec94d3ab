package up

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tributary/cmd/internal/frontend/jobflags"
	"tributary/cmd/internal/local/rundir"
)

// writeFiles writes files below the working directory, given as pairs of name and text.
func writeFiles(t *testing.T, pairs ...string) {
	t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		if err := errors.Join(os.MkdirAll(filepath.Dir(pairs[i]), 0o755), os.WriteFile(pairs[i], []byte(pairs[i+1]), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
}

func salesTable() string {
	table := "price,stock,sold\n"
	for i := range 40 {
		table += fmt.Sprintf("%d.5,%d,%d\n", i%7, i%5, i%2)
	}
	return table
}

func TestPathsInJobFile(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	t.Setenv("HOME", filepath.Join(dir, "home"))
	t.Setenv("USERPROFILE", filepath.Join(dir, "home"))
	writeFiles(t, "both.csv", salesTable(), "project/both.csv", "", "project/sales.csv", salesTable(), "project/rows.txt", "1 1:0.5\n0 2:1\n")
	for path, want := range map[string]string{
		"both.csv": "csv both.csv", "sales.csv": "csv " + filepath.Join("project", "sales.csv"), "rows.txt": "libsvm " + filepath.Join("project", "rows.txt"),
		"~/sales.csv": "csv " + filepath.Join(dir, "home", "sales.csv"), "~sales.csv": "csv ~sales.csv",
	} {
		writeFiles(t, "project/job.yaml", "data: "+path)
		if s, err := (&jobflags.Flags{File: "project/job.yaml"}).Load(); err != nil || s.Data.Name+" "+s.Data.Path != want {
			t.Errorf("%s: %+v, %v, want %s", path, s, err, want)
		}
	}
	writeFiles(t, "project/job.yaml", "data: lost.csv")
	c := brief("run")
	c.File = "project/job.yaml"
	wantLine(t, c.Run(t.Context()), "lost.csv", "looked in the current folder "+dir, "beside the job file, in "+filepath.Join(dir, "project"))
	if s, err := (&jobflags.Flags{File: c.File, Data: "digits"}).Load(); err != nil || s.Data.Path != "" {
		t.Errorf("--data does not replace the file: %+v, %v", s, err)
	}
}

// A run resumes with its own file, also where another one has the same name, and also if an earlier version did not record its working directory.
func TestResumeFindsItsFiles(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	writeFiles(t, "project/sales.csv", salesTable(), "other/sales.csv", "a,b\n")
	t.Chdir("project")
	run := filepath.Join(dir, "project", "runs", "first")
	if err := brief(run, "data=sales.csv").Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	resume := func(from string, steps int) error {
		t.Chdir(filepath.Join(dir, from))
		return (&Cmd{Resume: run, Flags: jobflags.Flags{Set: []string{fmt.Sprint("steps=", steps)}}}).Run(t.Context())
	}
	if err := errors.Join(resume("other", 8), os.Remove(filepath.Join(run, rundir.WorkdirFile)), resume(".", 10)); err != nil || rundir.ReadSummary(run).Step != 10 {
		t.Fatalf("at step %d: %v", rundir.ReadSummary(run).Step, err)
	}
	if err := os.Remove(filepath.Join(dir, "project", "sales.csv")); err != nil {
		t.Fatal(err)
	}
	wantLine(t, resume(".", 12), "sales.csv", "looked in "+dir, filepath.Join(dir, "project"))
}

func TestRefusedFlagLeavesNothing(t *testing.T) {
	for name, spoil := range map[string]func(*Cmd){
		"--http":       func(c *Cmd) { c.Web, c.Page = true, "127.0.0.1:no-port" },
		"--http-token": func(c *Cmd) { c.Web, c.Page, c.HTTPToken, c.Token = true, "127.0.0.1:0", "the same", "the same" },
		"--nats":       func(c *Cmd) { c.NATS = "nats://127.0.0.1:no-port" },
	} {
		t.Chdir(t.TempDir())
		writeFiles(t, "mine/"+rundir.LogFile, "")
		for _, dir := range []string{"", filepath.Join("new", "run"), "mine"} {
			c := brief(dir)
			if spoil(c); c.Run(t.Context()) == nil {
				t.Fatalf("%s is accepted", name)
			}
		}
		top, _ := filepath.Glob("*")
		inside, _ := filepath.Glob("*/*")
		if got := strings.Join(append(top, inside...), " "); got != "mine "+filepath.Join("mine", rundir.LogFile) {
			t.Errorf("after a wrong %s there are %s", name, got)
		}
	}
}
