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
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"tributary/watch"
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

// slowBackup returns a backup of step 10, whose reader waits while the job writes three further checkpoints.
func (r *rig) slowBackup() []byte {
	x := r.trainer()
	r.refuses("the first is due at step 5", "backup", "ads")
	r.reaches(x, 11)
	_, rest := r.piped("backup", "ads")
	r.reaches(x, 27)
	await(r.t, patience, say("the checkpoint of step 10 stays"), func() bool {
		files, err := filepath.Glob(filepath.Join(r.dir, "ps-*", "ads", "gen-*-10.*"))
		return err == nil && len(files) == 0
	})
	backup, said, err := rest()
	if err != nil || !strings.Contains(said, "at step 10 saved") {
		r.t.Fatal(err, said)
	}
	x.until(r.spec.Steps + 1)
	return backup
}

// viaS3 uploads data with rclone to an S3 server of its own on loopback, and downloads it again.
func viaS3(t *testing.T, data []byte) []byte {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	closed(t, err)
	closed(t, l.Close())
	root := t.TempDir()
	closed(t, os.Mkdir(filepath.Join(root, "bucket"), 0o700))
	rclone := func(args ...string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), "rclone", append(args, "--config", filepath.Join(root, "none.conf"))...)
		cmd.Env = []string{"RCLONE_CONFIG_S3_TYPE=s3", "RCLONE_CONFIG_S3_PROVIDER=Rclone", "RCLONE_CONFIG_S3_ENDPOINT=http://" + l.Addr().String(),
			"RCLONE_CONFIG_S3_ACCESS_KEY_ID=test", "RCLONE_CONFIG_S3_SECRET_ACCESS_KEY=made-up", "RCLONE_CONFIG_S3_ENV_AUTH=false", "HOME=" + root}
		return cmd
	}
	server := rclone("serve", "s3", root, "--addr", l.Addr().String(), "--auth-key", "test,made-up")
	closed(t, server.Start())
	defer func() { _, _ = server.Process.Kill(), server.Wait() }()
	await(t, patience, say("rclone does not listen"), func() bool {
		c, err := net.Dial("tcp", l.Addr().String())
		return err == nil && c.Close() == nil
	})
	upload := rclone("rcat", "s3:bucket/ads.tar")
	upload.Stdin = bytes.NewReader(data)
	if out, err := upload.CombinedOutput(); err != nil {
		t.Fatalf("rclone rcat: %v: %s", err, out)
	}
	back, err := rclone("cat", "s3:bucket/ads.tar").Output()
	closed(t, err)
	return back
}

// TestBackupResumesElsewhere: the backup of a running job on three servers resumes on one, after all processes and
// folders are gone, and ends with the digest of the original.
func TestBackupResumesElsewhere(t *testing.T) {
	t.Parallel()
	for name, sets := range map[string][]string{"tables": {"embeddings.user.admit=0.5"}, "replicas": {"replicas=2"}, "s3": nil} {
		t.Run(name, func(t *testing.T) {
			if name == "s3" {
				long(t, "a backup through rclone's S3 server")
				if _, err := exec.LookPath("rclone"); err != nil {
					t.Skip("NOT RUN: rclone is missing")
				}
			}
			t.Parallel()
			r := newRig(t, clicksJob(t, append(sets, "steps=30")...))
			backup := r.slowBackup()
			r.until("the job finishes", (*watch.Status).Ended)
			_, want := r.export()
			for _, p := range r.procs {
				p.kill()
				p.exits(patience)
			}
			r.killBroker()
			closed(t, os.RemoveAll(r.dir))
			if name == "s3" {
				backup = viaS3(t, backup)
			}
			there, run := r.runFrom(filepath.Join(t.TempDir(), "run"), backup)
			run.says("job ads at", patience)
			x := there.trainer()
			if x.work.Step != 10 {
				t.Errorf("the job resumes at step %d", x.work.Step)
			}
			x.until(31)
			there.until("the job finishes", (*watch.Status).Ended)
			if _, got := there.export(); got != want {
				t.Errorf("the restored job has the digest %s, want %s", got, want)
			}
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
		if code, _ := run.exits(patience); code != 1 || !strings.Contains(run.output(), want) || strings.Count(run.output(), "\n") != 1 || !maps.Equal(before, contents(t, dir)) {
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
	for i := range 100 {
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
	there, _ := r.runFrom(filepath.Join(t.TempDir(), "run"), []byte(contents(t, file)[file]))
	if got := there.until("a status", func(s *watch.Status) bool { return s.Privacy != nil }).Privacy; *got != *want || got.Rounds == 0 {
		t.Errorf("the restored job has spent %v, want %v", got, want)
	}
}
