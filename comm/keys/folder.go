// Package keys manages a cluster's keys folder. It creates the certificate authority and the signing keys, issues and
// revokes the parties' credentials files, and writes what brokers need.
//
//	private/      the signing keys and the list of issued files; it stays on the trusted machine
//	broker/       the certificate, the accounts and the credentials of the brokers
//	nats.conf     the configuration of a stock nats-server that uses broker/
//	NAME.creds    one file for each party
package keys

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/gofrs/flock"

	"tributary/comm/credentials"
	"tributary/internal/base/atomicfile"
)

// MaxValid is the default and the longest validity of a file: ten years.
const MaxValid = 3653 * 24 * time.Hour

// The names of the parties that every cluster has.
const (
	Server   = "server"
	Operator = "operator"
	Brokers  = "broker" // also the name of their folder
)

const (
	privateDir   = "private"
	secretsFile  = "keys.json"
	registryFile = "issued.json"
)

// ErrNoKeys is wrapped by [Open] for a folder without signing keys.
var ErrNoKeys = errors.New("no signing keys")

// Options say how the holder of a file reaches the brokers, and for how long.
type Options struct {
	Addresses []string      // as [credentials.ParseAddress] accepts them
	Proxy     bool          // a proxy terminates TLS at Addresses
	Valid     time.Duration // 0 means MaxValid
}

// normalized returns o with URLs as its addresses and with its default validity.
func (o Options) normalized() (Options, error) {
	if o.Valid = cmp.Or(o.Valid, MaxValid); o.Valid < time.Second || o.Valid > MaxValid {
		return o, errors.New("--valid must be between a second and ten years")
	}
	if o.Proxy && len(o.Addresses) == 0 {
		return o, errors.New("--proxy needs the proxy's address: add --address wss://HOST:PORT")
	}
	var urls []string
	for _, address := range o.Addresses {
		url, err := parseAddress(address, o.Proxy)
		if err != nil {
			return o, err
		}
		if urls = append(urls, url); credentials.IsWebSocket(url) != credentials.IsWebSocket(urls[0]) {
			return o, errors.New("a file has either WebSocket addresses or others; give a site its own with --add NAME --address wss://HOST:PORT")
		}
	}
	o.Addresses = urls
	return o, nil
}

// registry is the part of the private folder that changes.
type registry struct {
	Addresses []string         `json:"addresses"`
	Proxy     bool             `json:"proxy,omitempty"`
	Parties   map[string]party `json:"parties"`
	Revoked   []string         `json:"revoked,omitempty"` // public keys, sorted
	Account   string           `json:"account"`           // the latest JWT of the cluster's account
	// Retiring holds, by public key, the renewed files that still work.
	Retiring map[string]retiring `json:"retiring,omitempty"`
	// Unsent is true while no broker has confirmed the latest change of Account.
	Unsent bool `json:"unsent,omitempty"`
}

// Folder is an open keys folder. It is locked against other processes until Close, and is not safe for concurrent use.
type Folder struct {
	dir      string
	lock     *flock.Flock
	secrets  secrets
	registry registry
}

// Exists reports whether dir has signing keys.
func Exists(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, privateDir, secretsFile))
	return err == nil
}

// Open opens a folder that [Create] has made.
func Open(dir string) (*Folder, error) {
	if !Exists(dir) {
		return nil, fmt.Errorf("%s has %w: use the folder on the trusted machine, or create a cluster's keys with --address HOST:PORT", dir, ErrNoKeys)
	}
	f, err := lockFolder(dir)
	if err != nil {
		return nil, err
	}
	if err := f.load(); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// Create opens the folder dir, and creates the signing keys, the brokers' files and the administrators' files that it
// lacks. It keeps existing files. The addresses in o apply to the files that are issued from now on.
func Create(dir string, o Options) (*Folder, error) {
	o, err := o.normalized()
	if err != nil {
		return nil, err
	}
	if len(o.Addresses) == 0 {
		return nil, errors.New("a cluster's keys need the addresses of its brokers: add --address HOST:PORT")
	}
	if _, err := os.Stat(filepath.Join(dir, Brokers, certificateFile)); err == nil && !Exists(dir) {
		return nil, fmt.Errorf("%s has the files of a cluster but %w: put its folder %s back, or choose an empty folder", dir, ErrNoKeys, privateDir)
	}
	if err := errors.Join(os.MkdirAll(dir, 0o750), os.MkdirAll(filepath.Join(dir, privateDir), 0o700)); err != nil {
		return nil, err
	}
	f, err := lockFolder(dir)
	if err != nil {
		return nil, err
	}
	if err := f.complete(o); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func lockFolder(dir string) (*Folder, error) {
	f := &Folder{dir: dir, lock: flock.New(filepath.Join(dir, privateDir, "lock"))}
	if err := f.lock.Lock(); err != nil {
		return f, fmt.Errorf("folder %s cannot be locked: %w; choose a folder on a local disk", dir, err)
	}
	return f, nil
}

// complete creates what the folder lacks. After an interruption it can be repeated.
func (f *Folder) complete(o Options) error {
	if !Exists(f.dir) {
		s, err := newSecrets()
		if err != nil {
			return err
		}
		f.registry = registry{Parties: map[string]party{}}
		if err := f.save(); err != nil {
			return err
		}
		if err := writeJSON(f.private(secretsFile), s); err != nil {
			return err
		}
	}
	if err := f.load(); err != nil {
		return err
	}
	f.registry.Addresses, f.registry.Proxy = o.Addresses, o.Proxy
	if err := f.updateAccount(); err != nil {
		return err
	}
	if err := f.writeBrokerFiles(o, false); err != nil {
		return err
	}
	for _, name := range []string{Server, Operator} {
		if _, issued := f.registry.Parties[name]; !issued {
			if _, err := f.Add(Party{Name: name, Options: Options{Valid: o.Valid}}); err != nil {
				return err
			}
		}
	}
	return f.writeServerConfig()
}

// Close unlocks the folder.
func (f *Folder) Close() error { return f.lock.Close() }

// Addresses returns the brokers' URLs that new files get.
func (f *Folder) Addresses() []string { return slices.Clone(f.registry.Addresses) }

// Path returns the path of a party's credentials file, or of the brokers' folder.
func (f *Folder) Path(name string) string {
	if name == Brokers {
		return filepath.Join(f.dir, Brokers)
	}
	return filepath.Join(f.dir, name+".creds")
}

// Warning returns a warning if every user of the machine can read the signing keys, and "" otherwise.
func (f *Folder) Warning() string { return credentials.ModeWarning(f.private(secretsFile)) }

func (f *Folder) private(name string) string { return filepath.Join(f.dir, privateDir, name) }

func (f *Folder) load() error {
	if err := cmp.Or(readJSON(f.private(secretsFile), &f.secrets), readJSON(f.private(registryFile), &f.registry)); err != nil {
		return err
	}
	if err := f.secrets.parse(); err != nil || f.registry.Parties == nil {
		return fmt.Errorf("%s is damaged: put it back from a backup", f.private(""))
	}
	return nil
}

func (f *Folder) save() error { return writeJSON(f.private(registryFile), f.registry) }

func readJSON(path string, v any) error {
	text, err := os.ReadFile(path)
	if err == nil && json.Unmarshal(text, v) != nil { // the parser's error could quote a key
		return fmt.Errorf("%s is damaged: put it back from a backup", path)
	}
	return err
}

func writeJSON(path string, v any) error {
	text, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return writeFile(path, append(text, '\n'))
}

// writeFile replaces a file atomically and durably. Only the owner can read the file.
func writeFile(path string, content []byte) error { return atomicfile.Write(path, 0o600, content) }

func absent(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}
