// Package loopback passes the token of a broker on this machine to the clients of the same Unix user.
//
// Any user may listen on a loopback port, so a client must not send the token just because the address is local. A
// broker therefore records each of its addresses in a private file, and locks that file while it runs. The system
// releases the lock when the broker dies, so a client never sends the token to the next owner of the port.
package loopback

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"os/user"
	"path/filepath"
	"strings"
	"sync"

	"github.com/gofrs/flock"
)

// Variable is the environment variable in which a launcher names the folder of its broker's records.
const Variable = "TRIBUTARY_RUN_PORTS"

// ErrNotReady means that the user's broker at an address is starting or closing, and may not own the port.
var ErrNotReady = errors.New("the broker is not ready")

// boot identifies the running kernel, and network the loopback interface in it, because machines and containers can
// share a folder. Both are empty on other systems than Linux.
var (
	boot = sync.OnceValue(func() string {
		id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
		return strings.TrimSpace(string(id)) + "_"
	})
	network = sync.OnceValue(func() string {
		link, _ := os.Readlink("/proc/self/ns/net")
		return strings.Trim(link, "net:[]")
	})
)

// prefix returns the beginning of the names of an address's records.
func prefix(at netip.AddrPort) string {
	return fmt.Sprintf("%s%s_%s_%d_", boot(), network(), strings.ReplaceAll(at.Addr().Unmap().String(), ":", "-"), at.Port())
}

// Record is the file in which a running broker has recorded one of its addresses.
type Record struct {
	path string
	lock *flock.Flock
}

// Create records in the folder dir that a broker is about to listen at an address. Clients then wait for [Record.Set].
// Create also removes the records of brokers that were killed.
func Create(dir string, at netip.AddrPort) (*Record, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	for _, path := range records(dir, boot()) {
		if held, err := isHeld(path); err == nil && !held {
			_ = os.Remove(path) // Another broker may have removed it.
		}
	}
	id := rand.Text()
	draft := filepath.Join(dir, "."+id) // Other brokers would remove a record that is not locked yet.
	r := &Record{path: filepath.Join(dir, prefix(at)+id), lock: flock.New(draft, flock.SetFlag(os.O_CREATE|os.O_RDWR))}
	err := r.lock.Lock()
	if err == nil {
		err = os.Rename(draft, r.path)
	}
	if err != nil {
		_, _ = r.lock.Close(), os.Remove(draft) // The first error says more.
		return nil, err
	}
	return r, nil
}

// Set gives clients the token. Call it only while the broker owns the port, and with "" before it gives the port up.
func (r *Record) Set(token string) error { return os.WriteFile(r.path, []byte(token+"\n"), 0o600) }

// Close removes the record.
func (r *Record) Close() error {
	_ = os.Remove(r.path) // A record without its lock has no effect.
	return r.lock.Close()
}

// Token returns the token of the running broker that has recorded the address at, or "" if there is none. It searches
// the folder extra, which may be empty, the folder in [Variable], and the user's. Its only error is [ErrNotReady].
func Token(at netip.AddrPort, extra string) (token string, err error) {
	if !at.Addr().IsLoopback() {
		return "", nil
	}
	own, _ := UserRecords() // A user without a home has no records.
	for _, dir := range []string{extra, os.Getenv(Variable), own} {
		for _, path := range records(dir, prefix(at)) {
			text, _ := os.ReadFile(path) // A record that has just been removed is not held.
			if held, _ := isHeld(path); !held {
				continue
			}
			if token, whole := strings.CutSuffix(string(text), "\n"); whole && token != "" {
				return token, nil
			}
			err = ErrNotReady
		}
	}
	return "", err
}

// Recorded reports whether the folder dir has a record of a broker that runs on this machine.
func Recorded(dir string) bool {
	for _, path := range records(dir, boot()) {
		if held, _ := isHeld(path); held {
			return true
		}
	}
	return false
}

// records returns the paths of the files in dir whose names have the prefix.
func records(dir, prefix string) (paths []string) {
	entries, _ := os.ReadDir(dir) // A folder that cannot be read is not this user's.
	for _, e := range entries {
		if e.Type().IsRegular() && strings.HasPrefix(e.Name(), prefix) {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	return paths
}

// isHeld reports whether a broker holds the lock on a record.
func isHeld(path string) (bool, error) {
	l := flock.New(path, flock.SetFlag(os.O_RDONLY))
	defer l.Close() // It was only read.
	free, err := l.TryRLock()
	return err == nil && !free, err
}

// userDir returns the folder for the lasting state of this user.
func userDir() (string, error) {
	if state := os.Getenv("XDG_STATE_HOME"); filepath.IsAbs(state) {
		return filepath.Join(state, "tributary"), nil
	}
	home, err := os.UserHomeDir()
	if err != nil { // A service, or a child with an environment of its own, has no HOME.
		account, unknown := user.Current()
		if unknown != nil || account.HomeDir == "" {
			return "", err
		}
		home = account.HomeDir
	}
	return filepath.Join(home, ".local", "state", "tributary"), nil
}

// UserRecords returns the folder in which all clients of this user look for records.
func UserRecords() (string, error) {
	dir, err := userDir()
	if err != nil {
		return "", err
	}
	return filepath.Join(dir, "ports"), nil
}

// UserToken returns the lasting token of this user's brokers, and creates it at the first call.
func UserToken() (string, error) {
	dir, err := userDir()
	if err != nil {
		return "", err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	path := filepath.Join(dir, "token")
	turn := flock.New(path + ".lock") // Brokers that start together must get one token.
	if err := turn.Lock(); err != nil {
		return "", err
	}
	defer turn.Close() // It has no content.
	text, err := os.ReadFile(path)
	if token := strings.TrimSpace(string(text)); token != "" || err != nil && !errors.Is(err, fs.ErrNotExist) {
		return token, err
	}
	token := rand.Text()
	return token, os.WriteFile(path, []byte(token+"\n"), 0o600)
}
