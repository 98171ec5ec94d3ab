package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"tributary/internal/test/ports"
)

// otherUser runs commands as a Unix user that has no account, with a home folder and a copy of the program.
type otherUser struct {
	t             *testing.T
	program, home string
}

const otherUID = 61234

// openDir returns a folder that every user can enter, like a project on a shared machine.
func openDir(t *testing.T) string {
	dir, err := os.MkdirTemp("", "shared-")
	closed(t, err)
	t.Cleanup(func() { closed(t, os.RemoveAll(dir)) })
	closed(t, os.Chmod(dir, 0o755))
	return dir
}

func newOtherUser(t *testing.T) otherUser {
	if os.Getuid() != 0 {
		t.Skip("NOT RUN: only root can run commands as another user")
	}
	closed(t, build())
	home := openDir(t)
	program, err := os.ReadFile(filepath.Join(binDir, "ps"))
	closed(t, err)
	syscall.ForkLock.RLock() // A child of another test must not inherit the open file, which would keep it from running.
	err = os.WriteFile(filepath.Join(home, "ps"), program, 0o755)
	syscall.ForkLock.RUnlock()
	closed(t, err)
	closed(t, os.Chown(home, otherUID, otherUID))
	return otherUser{t, filepath.Join(home, "ps"), home}
}

// fails checks that a command of the other user fails with one of the texts.
func (u otherUser) fails(dir, command string, texts ...string) {
	u.t.Helper()
	cmd := exec.Command("/bin/sh", "-c", command)
	cmd.Dir, cmd.Env = dir, []string{"HOME=" + u.home, "PATH=" + u.home + ":/usr/bin:/bin", "LC_ALL=C"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: otherUID, Gid: otherUID}}
	out, err := cmd.CombinedOutput()
	for _, text := range texts {
		if err != nil && strings.Contains(string(out), text) {
			return
		}
	}
	u.t.Errorf("as another user, %s: got %v, want a failure with one of %q in\n%s", command, err, texts, out)
}

// Whichever way a broker is started, its user needs no flag for the credential, and another user is refused.
func TestOtherUserIsRefused(t *testing.T) {
	t.Parallel()
	stranger := newOtherUser(t)
	for name, c := range map[string]struct{ command, ready, folder, flags string }{
		"broker":         {"broker --dir state --port PORT", "broker at", "state", ""},
		"websocket":      {"broker --dir state --port 0 --websocket PORT", "WebSocket at", "state", ""},
		"serve":          {"serve --embed --dir state --port PORT", "is up", "state", ""},
		"up":             {"up job.yaml --dir state", "step ", "state", ""},
		"up --processes": {"up job.yaml --dir state --processes", "step ", "state", ""},
		"run":            {"run --dir state --port PORT --python sh train.sh", "start workers with", "state", ""},
		"run in .":       {"run --dir . --port PORT --python sh train.sh", "start workers with", "cluster/ps-1", ""},
		"local":          {"run --dir state --port PORT --until-eof < parent", "TRIBUTARY_NATS", "state", ""},
		"run --host":     {"run --dir state --port PORT --host 127.0.0.1 --python sh train.sh", "start workers with", "state", " --creds state/keys/operator.creds"},
		"run --machines": {"run --dir state --port PORT --machines 127.0.0.1 --python sh train.sh", "start workers with", "state", " --creds state/keys/operator.creds"},
	} {
		t.Run(name, func(t *testing.T) {
			w, u := workingDir{t, openDir(t)}, otherUser{t, stranger.program, stranger.home}
			closed(t, os.CopyFS(w.dir, os.DirFS(newWorkingDir(t).dir)))
			closed(t, syscall.Mkfifo(filepath.Join(w.dir, "parent"), 0o600))
			parent, err := os.OpenFile(filepath.Join(w.dir, "parent"), os.O_RDWR, 0)
			closed(t, err)
			defer parent.Close()
			free, _ := ports.Free(t, 4) // A list of machines takes four.
			port := fmt.Sprint(free[0])
			p := w.start(strings.ReplaceAll(c.command, "PORT", port))
			p.says(c.ready, patience)
			if text, err := os.ReadFile(filepath.Join(w.dir, "state", "port")); err == nil {
				port = strings.TrimSpace(string(text))
			}
			address := "127.0.0.1:" + port
			if name == "websocket" {
				address = "ws://" + address
			}
			w.expect("jobs --nats " + address + c.flags)
			u.fails(w.dir, "ps jobs --nats "+address, "refuses this client", "admits only holders of a credentials file")
			u.fails(w.dir, "ls "+c.folder, "Permission denied")
			p.signal(syscall.SIGINT)
			p.exits(patience)
		})
	}
}
