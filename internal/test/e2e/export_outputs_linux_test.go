package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"tributary/internal/test/ports"
	"tributary/internal/test/tier"
	"tributary/job"
)

// newTerminal returns the end of a pseudo-terminal that a program writes to.
func newTerminal(t *testing.T) *os.File {
	control, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	closed(t, err)
	n, err := unix.IoctlGetInt(int(control.Fd()), unix.TIOCGPTN)
	closed(t, errors.Join(err, unix.IoctlSetPointerInt(int(control.Fd()), unix.TIOCSPTLCK, 0)))
	terminal, err := os.OpenFile(fmt.Sprint("/dev/pts/", n), os.O_RDWR|syscall.O_NOCTTY, 0)
	closed(t, err)
	go io.Copy(io.Discard, control) // It ends when the terminal is closed.
	t.Cleanup(func() { closed(t, errors.Join(terminal.Close(), control.Close())) })
	return terminal
}

// TestExportOutputs gives both commands the places that cannot take a file, and a named pipe.
func TestExportOutputs(t *testing.T) {
	t.Parallel()
	r := newRig(t, clicksJob(t, "servers=1"))
	r.reaches(r.trainer(), 5)
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	closed(t, err)
	defer full.Close()
	dir := t.TempDir()
	run := func(stdout io.Writer, limit string, args ...string) (said string, err error) {
		script := []string{"-c", "ulimit -f " + limit + `; exec "$@"`, "sh", filepath.Join(binDir, "ps")}
		cmd, stderr := exec.CommandContext(t.Context(), "sh", append(append(script, args...), "ads", "--nats", r.url)...), new(strings.Builder)
		cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = dir, environment(t), stdout, stderr
		err = cmd.Run()
		return stderr.String(), err
	}
	closed(t, os.WriteFile(filepath.Join(dir, "ads.safetensors"), []byte("earlier"), 0o600))
	before := contents(t, dir)
	for _, command := range []string{"model", "backup"} {
		for _, c := range []struct {
			stdout           io.Writer
			limit, out, want string
		}{
			{newTerminal(t), "unlimited", "-", "would write binary data to the terminal"},
			{full, "unlimited", "-", "no space left on device"},
			{nil, "100", "ads.safetensors", "file too large"}, // As on a full disk, a write fails in the middle of the file.
			{nil, "unlimited", ".", "is a folder"},
			{nil, "unlimited", "s3://bucket/ads", "there is no folder"},
		} {
			said, err := run(c.stdout, c.limit, command, "-o", c.out, "--overwrite")
			if fmt.Sprint(err) != "exit status 1" || !strings.Contains(said, c.want) || !isOneLine(said) || !maps.Equal(before, contents(t, dir)) {
				t.Errorf("%s -o %s: %v, want one line with %q and unchanged files:\n%s", command, c.out, err, c.want, said)
			}
		}
	}
	if said, err := run(nil, "unlimited", "model", "--since=0"); err != nil || contents(t, dir)[filepath.Join(dir, "ads.safetensors")] != "earlier" {
		t.Errorf("the changes have replaced the whole export: %v: %s", err, said)
	}

	pipe, read := filepath.Join(t.TempDir(), "pipe"), make(chan []byte, 1)
	closed(t, unix.Mkfifo(pipe, 0o600))
	go func() { b, _ := os.ReadFile(pipe); read <- b }() // A failure shows in the comparison.
	r.ps(0, "saved in", "model", "ads", "-o", pipe)
	if info, err := os.Stat(pipe); err != nil || info.Mode().IsRegular() {
		t.Fatalf("a file has replaced the pipe: %v", err)
	}
	if file, _ := r.export(); !bytes.Equal(<-read, []byte(contents(t, file)[file])) {
		t.Error("the pipe's reader got other bytes than a file has")
	}
}

// TestBackupToS3 pipes a backup into rclone, whose S3 server pauses until the job has removed the checkpoint. The model
// is larger than rclone's buffers, so the backup has to wait.
func TestBackupToS3(t *testing.T) {
	tier.Long(t)
	if _, err := exec.LookPath("rclone"); err != nil {
		t.Skip("NOT RUN: rclone is missing")
	}
	const large = "model.tensors=[{name: w, shape: [8192, 256]}]"
	dense := clicksJob(t, large)
	dense.Embeddings, dense.EmbeddingMemory = nil, 0
	for name, spec := range map[string]*job.Spec{"dense": dense, "tables": clicksJob(t, large), "replicas": clicksJob(t, large, "replicas=2")} {
		t.Run(name, func(t *testing.T) {
			_, address := ports.Free(t, 1)
			root := t.TempDir()
			closed(t, os.Mkdir(filepath.Join(root, "bucket"), 0o700))
			rclone := func(args ...string) *exec.Cmd {
				cmd := exec.CommandContext(t.Context(), "rclone", append(args, "--config", filepath.Join(root, "none.conf"))...)
				cmd.Env = []string{"RCLONE_CONFIG_S3_TYPE=s3", "RCLONE_CONFIG_S3_PROVIDER=Rclone", "RCLONE_CONFIG_S3_ENDPOINT=http://" + address[0],
					"RCLONE_CONFIG_S3_ACCESS_KEY_ID=test", "RCLONE_CONFIG_S3_SECRET_ACCESS_KEY=made-up", "RCLONE_CONFIG_S3_ENV_AUTH=false", "HOME=" + root}
				return cmd
			}
			server := rclone("serve", "s3", root, "--addr", address[0], "--auth-key", "test,made-up")
			closed(t, server.Start())
			defer func() { _, _ = server.Process.Kill(), server.Wait() }()
			awaitListener(t, address[0])

			resumesElsewhere(t, spec, func(r *rig, x *trainer) {
				var said, uploaded strings.Builder
				backup := exec.CommandContext(t.Context(), filepath.Join(binDir, "ps"), "backup", "ads", "-o", "-", "--nats", r.url)
				upload := rclone("rcat", "s3:bucket/ads.tar", "--s3-upload-concurrency=1", "--buffer-size=0")
				from, to, err := os.Pipe()
				backup.Env, backup.Stdout, backup.Stderr, upload.Stdin, upload.Stderr = environment(t), to, &said, from, &uploaded
				closed(t, errors.Join(err, backup.Start(), to.Close(), server.Process.Signal(syscall.SIGSTOP)))
				await(t, patience, say("the backup writes nothing"), func() bool {
					n, _ := unix.IoctlGetInt(int(from.Fd()), unix.TIOCINQ)
					return n > 0
				})
				closed(t, errors.Join(upload.Start(), from.Close()))
				ended := make(chan error, 1)
				go func() { ended <- backup.Wait() }()
				if r.outlasts(x); len(ended) > 0 {
					t.Fatalf("the backup did not wait for the upload: %v: %s", <-ended, &said)
				}
				if err := errors.Join(server.Process.Signal(syscall.SIGCONT), <-ended, upload.Wait()); err != nil {
					t.Fatalf("%v: %s%s", err, &said, &uploaded)
				}
			}, func() []byte {
				backup, err := rclone("cat", "s3:bucket/ads.tar").Output()
				closed(t, err)
				return backup
			})
		})
	}
}

func awaitListener(t *testing.T, address string) {
	t.Helper()
	await(t, patience, say("nothing listens at "+address), func() bool {
		c, err := net.Dial("tcp", address)
		return err == nil && c.Close() == nil
	})
}
