package e2e

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"tributary/internal/core/watch"
	"tributary/internal/test/tier"
	"tributary/job"
)

var runAt = regexp.MustCompile(`nats://127\.0\.0\.1:[0-9]+`)

// runFrom starts tributary run with a backup on its standard input, and returns it with a rig for its cluster. The
// script only waits, so that the test can be the worker.
func (r *rig) runFrom(dir string, backup []byte, flags ...string) (*rig, *proc) {
	t := r.t
	script, file := filepath.Join(t.TempDir(), "train.sh"), filepath.Join(t.TempDir(), "backup.tar")
	closed(t, errors.Join(os.WriteFile(script, []byte("echo job $TRIBUTARY_JOB at $TRIBUTARY_NATS ready; exec sleep 600\n"), 0o600), os.WriteFile(file, backup, 0o600)))
	args := append([]string{"-c", `exec "$@" <"$0"`, file, filepath.Join(binDir, "ps"), "run", "--from", "-", "--dir", dir, "--python", "sh"}, flags...)
	shell, err := filepath.Rel(binDir, "/bin/sh")
	closed(t, err)
	p := start(t, "run", shell, append(args, script)...)
	await(t, patience, p.output, func() bool { return !p.alive() || strings.Contains(p.output(), " ready") })
	there := &rig{t: t, url: runAt.FindString(p.output()), spec: r.spec, rec: r.rec}
	if p.alive() {
		there.open()
		t.Cleanup(func() { p.signal(syscall.SIGTERM); p.exits(patience) })
	}
	return there, p
}

// outlasts lets the job write three checkpoints after that of step 10, and waits until the servers have removed that one.
func (r *rig) outlasts(x *trainer) {
	r.reaches(x, 27)
	await(r.t, patience, say("the checkpoint of step 10 stays"), func() bool {
		files, err := filepath.Glob(filepath.Join(r.dir, "ps-*", "ads", "gen-*-10.*"))
		return err == nil && len(files) == 0
	})
}

// resumesElsewhere calls save when a job on three servers has its checkpoint of step 10, and lets the job finish. It then
// kills all processes and deletes all folders. The backup that load returns must end with the same digest on one server.
func resumesElsewhere(t *testing.T, spec *job.Spec, save func(*rig, *trainer), load func() []byte) {
	r := newRig(t, set(t, spec, "steps=30"))
	x := r.trainer()
	r.refuses("the first is due at step 5", "backup", "ads")
	r.reaches(x, 11)
	save(r, x)
	x.until(31)
	r.until("the job finishes", (*watch.Status).Ended)
	_, want := r.export()
	for _, p := range r.procs {
		p.kill()
		p.exits(patience)
	}
	r.killBroker()
	closed(t, os.RemoveAll(r.dir))

	there, run := r.runFrom(filepath.Join(t.TempDir(), "run"), load())
	run.says("job ads at", patience)
	if x = there.trainer(); x.work.Step != 10 {
		t.Errorf("the job resumes at step %d", x.work.Step)
	}
	x.until(31)
	there.until("the job finishes", (*watch.Status).Ended)
	if _, got := there.export(); got != want {
		t.Errorf("the restored job has the digest %s, want %s", got, want)
	}
}

// TestBackupResumesElsewhere reads a backup from a pipe, so slowly that the job removes its checkpoint meanwhile.
func TestBackupResumesElsewhere(t *testing.T) {
	t.Parallel()
	for name, assignment := range map[string]string{"tables": "embeddings.user.admit=0.5", "replicas": "replicas=2"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var backup []byte
			resumesElsewhere(t, clicksJob(t, assignment), func(r *rig, x *trainer) {
				_, rest := r.piped("backup", "ads")
				r.outlasts(x)
				out, said, err := rest()
				if backup = out; err != nil || !strings.Contains(said, "at step 10 saved") {
					t.Fatal(err, said)
				}
			}, func() []byte { return backup })
		})
	}
}

// contents returns the files below dir by their paths.
func contents(t *testing.T, dir string) map[string]string {
	files := map[string]string{}
	closed(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		var b []byte
		if err == nil && !e.IsDir() {
			b, err = os.ReadFile(path)
		}
		files[path] = string(b)
		return err
	}))
	return files
}

// rewritten returns the backup with the header of its third entry changed.
func rewritten(t *testing.T, backup []byte, change func(*tar.Header)) []byte {
	var out bytes.Buffer
	r, w := tar.NewReader(bytes.NewReader(backup)), tar.NewWriter(&out)
	for i := 0; ; i++ {
		h, err := r.Next()
		if err != nil {
			closed(t, w.Close())
			return out.Bytes()
		}
		if i == 2 {
			change(h)
		}
		closed(t, w.WriteHeader(h))
		_, err = io.CopyN(w, r, h.Size)
		closed(t, err)
	}
}

// TestBackupFiles follows backups into a folder of tributary run and into a cluster, and damages them.
func TestBackupFiles(t *testing.T) {
	t.Parallel()
	r := newRig(t, clicksJob(t, "servers=1", "steps=30"))
	x, backups := r.trainer(), map[uint64][]byte{}
	file := filepath.Join(t.TempDir(), "ads.tar")
	for _, step := range []uint64{10, 20} {
		r.reaches(x, step)
		r.ps(0, fmt.Sprint("at step ", step), "backup", "ads", "-o", file)
		backups[step] = []byte(contents(t, file)[file])
	}
	x.until(31)
	r.until("the job finishes", (*watch.Status).Ended)
	_, want := r.export()
	closed(t, x.w.Close()) // Otherwise it may rejoin the restored job, whose worker has the same name.

	dir, good := filepath.Join(t.TempDir(), "run"), backups[20]
	for _, c := range []struct {
		backup []byte
		step   int
	}{{backups[10], 10}, {backups[20], 20}, {backups[10], 20}, {nil, 20}} {
		_, run := r.runFrom(dir, c.backup)
		run.says(fmt.Sprintf(`resuming job "ads" from its checkpoint at step %d `, c.step), patience)
		run.signal(syscall.SIGTERM)
		run.exits(patience)
	}

	before := contents(t, dir)
	refused := func(backup []byte, want string) {
		t.Helper()
		_, run := r.runFrom(dir, backup, "--fresh")
		if code, _ := run.exits(patience); code != 1 || !strings.Contains(run.output(), want) || !isOneLine(run.output()) || !maps.Equal(before, contents(t, dir)) {
			t.Fatalf("%d bytes: exit code %d, want one line with %q and an unchanged folder:\n%s", len(backup), code, want, run.output())
		}
	}
	flipped := bytes.Clone(good)
	flipped[len(good)/2] ^= 4
	refused(flipped, `.db": it does not match its checksum`)
	refused(nil, "it is empty")
	refused(bytes.Repeat([]byte("text\n"), 999), "it has no tar header")
	refused(rewritten(t, good, func(h *tar.Header) { h.Name = "ads/../shard-0.job" }), `"ads/../shard-0.job" is in its place`)
	refused(rewritten(t, good, func(h *tar.Header) { h.Typeflag, h.Linkname, h.Size = tar.TypeSymlink, "submitted.json", 0 }), "it is a link")
	random := rand.New(rand.NewPCG(1, 2))
	for i := range tier.Pick(12, 100, 100) {
		refused(good[:[]int{len(good) - 1 - i/4*128, 1 + random.IntN(len(good)-1)}[min(i%4, 1)]], "truncated")
	}

	// GNU tar unpacks it into the folder of a server, whose cluster has deleted the job.
	r.ps(0, "", "delete", "ads", "--yes")
	if out, err := exec.Command("tar", "-xf", file, "-C", filepath.Join(r.dir, "ps-1")).CombinedOutput(); err != nil {
		t.Fatalf("tar: %v: %s", err, out)
	}
	start(t, "verify", "ps", "checkpoint", "verify", filepath.Join(r.dir, "ps-1")).says("3 of 3 files are whole", patience)
	r.ps(0, "is restored at step 20", "restore", "ads", "--yes")
	if got := r.digestOfShards(); got != want {
		t.Errorf("the restored job has the digest %s, want %s", got, want)
	}
}

// TestBackupOfAnotherJob: a newer backup of another job with the same name does not replace the job in a run's folder.
func TestBackupOfAnotherJob(t *testing.T) {
	t.Parallel()
	backupAt := func(step uint64) (*rig, []byte) {
		r, file := newRig(t, clicksJob(t, "servers=1", "steps=30")), filepath.Join(t.TempDir(), "ads.tar")
		r.reaches(r.trainer(), step)
		r.ps(0, fmt.Sprint("at step ", step), "backup", "ads", "-o", file)
		return r, []byte(contents(t, file)[file])
	}
	r, own := backupAt(10)
	_, other := backupAt(20)
	dir := filepath.Join(t.TempDir(), "run")
	_, run := r.runFrom(dir, own)
	run.says(`resuming job "ads" from its checkpoint at step 10 `, patience)
	run.signal(syscall.SIGTERM)
	run.exits(patience)

	before := contents(t, dir)
	_, run = r.runFrom(dir, other)
	run.says(`the folder has another job named "ads" than the backup`, patience)
	if code, _ := run.exits(patience); code != 1 || !maps.Equal(before, contents(t, dir)) {
		t.Errorf("exit code %d, want 1 and an unchanged folder:\n%s", code, run.output())
	}
}

// TestBackupOfPrivateJob: the budget that a job has spent stays spent.
func TestBackupOfPrivateJob(t *testing.T) {
	t.Parallel()
	spec, _ := privateJob(t)
	r := newRig(t, set(t, spec, "federated.rounds=100000", "privacy.epsilon=1000", "checkpoint.every=2"))
	r.workers()
	r.until("a checkpoint", func(s *watch.Status) bool { return s.Checkpoint > 0 })
	file := filepath.Join(t.TempDir(), "private.tar")
	r.refuses("is private and running", "backup", spec.Name, "-o", file)
	r.ps(0, "", "stop", spec.Name)
	r.ps(0, "", "backup", spec.Name, "-o", file)
	want := r.status().Privacy
	dir, backup := filepath.Join(t.TempDir(), "run"), []byte(contents(t, file)[file])
	if _, run := r.runFrom(dir, backup); run.alive() || !strings.Contains(run.output(), "--spent-rounds") {
		t.Fatalf("the job trains on without a word on its budget:\n%s", run.output())
	}
	start(t, "resume", "ps", "resume", dir, "--spent-rounds", fmt.Sprint(want.Rounds)).succeeds()
	there, _ := r.runFrom(dir, backup)
	if got := there.until("a status", func(s *watch.Status) bool { return s.Privacy != nil }).Privacy; *got != *want || got.Rounds == 0 {
		t.Errorf("the restored job has spent %v, want %v", got, want)
	}
}
