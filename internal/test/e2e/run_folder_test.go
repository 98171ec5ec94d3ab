package e2e

import (
	"crypto/sha256"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// workingDir runs commands in one folder, as a user does in two terminals.
type workingDir struct {
	t   *testing.T
	dir string
}

// newWorkingDir has train.sh, which trains the endless job digits. The run's folder is named after the script.
func newWorkingDir(t *testing.T) workingDir {
	w := workingDir{t, t.TempDir()}
	const spec = "name: digits\nranks: 1\nworkers: 1\nservers: 1\nsteps: 100000000\ncheckpoint: {every: 20}\n"
	const script = "ps submit job.yaml; exec worker run --job digits --name one\n"
	closed(t, os.WriteFile(filepath.Join(w.dir, "job.yaml"), []byte(spec), 0o600))
	closed(t, os.WriteFile(filepath.Join(w.dir, "train.sh"), []byte(script), 0o600))
	return w
}

func (w workingDir) start(command string) *proc {
	closed(w.t, build())
	shell, err := filepath.Rel(binDir, "/bin/sh")
	closed(w.t, err)
	return start(w.t, "command", shell, "-c", `cd "$0" && PATH="$1:$PATH" && exec ps `+command, w.dir, binDir)
}

func (w workingDir) expect(command string, texts ...string) string {
	w.t.Helper()
	out := w.start(command).succeeds()
	for _, text := range texts {
		if !strings.Contains(out, text) {
			w.t.Errorf("%s: want %q in\n%s", command, text, out)
		}
	}
	return out
}

// expectAdvice checks that a command waits for a broker in vain, and has the advice in its first and last lines.
func (w workingDir) expectAdvice(command, advice string) {
	w.t.Helper()
	p := w.start(command + " --wait 1ms")
	code, _ := p.exits(patience)
	out := p.output()
	lines := strings.Split(strings.TrimSpace(out), "\n")
	if code != 1 || len(lines) < 3 || !strings.Contains(lines[0], advice) || !strings.Contains(lines[len(lines)-1], advice) {
		w.t.Errorf("%s: status %d, want 1 and %q first and last in\n%s", command, code, advice, out)
	}
}

// train starts the run, and returns when a backup of the running job has succeeded.
func (w workingDir) train(flags string) *proc {
	run := w.start("run --python sh " + flags + " train.sh")
	run.says("start workers with", patience)
	await(w.t, patience, run.output, func() bool {
		code, _ := w.start("backup digits").exits(patience)
		return code == 0
	})
	return run
}

// checksums returns the checksum of every file of the runs.
func (w workingDir) checksums() map[string][sha256.Size]byte {
	sums := map[string][sha256.Size]byte{}
	closed(w.t, filepath.WalkDir(filepath.Join(w.dir, "runs"), func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		sums[path] = sha256.Sum256(b)
		return err
	}))
	return sums
}

func TestCommandsFindRun(t *testing.T) {
	t.Parallel()
	w := newWorkingDir(t)
	run := w.train("--host 127.0.0.1") // with TLS, so the commands must find the credentials too
	w.expect("status digits", "using the run in runs/train\n", "digits: running")
	w.expect("jobs", "digits  running", "runs/train")
	w.expect("nodes", "using the run in runs/train\n", "of digits")
	run.signal(syscall.SIGINT)
	run.exits(patience)

	before := w.checksums()
	w.expect("status digits", "runs/train, which has ended", "digits: stopped", "asked to stop", "loss ")
	want := digestOf(t, w.expect("model digits"))
	w.expect("model runs/train", want, "digits.safetensors")
	w.expect("backup runs/train", "digits.tar")
	w.expect("explain runs/train", "digits")
	w.expect("jobs", "digits  stopped", "runs/train")
	w.expect("jobs --json", `"job":"digits"`, `"run":"runs/train"`)
	w.expect("stop digits", `job "digits" is stopped at step `)
	w.expectAdvice("status digit", `there is "digits" in runs/train`)
	w.expectAdvice("resume digits", "the run's own command starts it again")
	w.expectAdvice("delete digits", "add --fresh")
	w.expectAdvice("lookup digits table 1", "model runs/train")
	w.expectAdvice("stop digits", "has ended")
	w.expectAdvice("jobs", "was told to wait")
	if !maps.Equal(before, w.checksums()) {
		t.Error("the commands changed the run's folder")
	}

	closed(t, os.RemoveAll(filepath.Join(w.dir, "runs")))
	closed(t, os.WriteFile(filepath.Join(w.dir, "export.sh"), []byte("ps model digits\n"), 0o600))
	w.expect("run --from digits.tar --python sh export.sh", "digest "+want) // A server exports the same model.
}

func TestHelpOfRunGroupsAllFlags(t *testing.T) {
	t.Parallel()
	help := newWorkingDir(t).expect("run --help", "\nScript:", "\nJob:", "\nSeveral machines:", "\nFailures:")
	_, ungrouped, _ := strings.Cut(help, "\nFlags:")
	ungrouped, _, _ = strings.Cut(ungrouped, "\nScript:")
	if strings.Count(ungrouped, " --") != 2 {
		t.Errorf("want only --help and --version before the first group, got:%s", ungrouped)
	}
}

func TestCommandsReadKilledRun(t *testing.T) {
	t.Parallel()
	w := newWorkingDir(t)
	w.train("").kill()
	w.expect("status digits", "digits: stopped", "the run was killed")
	w.expect("model digits", "digest ")
	w.start("status train").says(`has no job "train", but digits`, patience)
	w.expect("stop digits", "is stopped at step ")

	run := w.start("run --python sh train.sh")
	run.says("resuming job", patience)
	w.expect("stop digits", "using the run in", "is stopped")
}
