package serve

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"tributary/internal/base/shell"
)

// KeysCmd is the command `keys`, which manages the credentials of a cluster. Without flags it generates shared secrets.
// Flags that change the folder are never read from the environment.
type KeysCmd struct {
	Dir string `arg:"" help:"Folder for the keys; existing files are kept. Without flags it gets shared secrets: gossip.key, token and http." type:"path"`

	Address []string `help:"Create TLS keys and credentials for the brokers at these addresses; with --add, the addresses for that file." env:"-" placeholder:"HOST:PORT"`
	Proxy   bool     `help:"A proxy terminates TLS at --address: clients use WebSocket and verify its host name with the system's authorities." env:"-"`
	Valid   validity `help:"How long new files are valid, as in 90d (default: 10y, or with --renew as long as the old one was)." env:"-" placeholder:"DURATION"`
	Group   bool     `help:"With --address, let the file's group read operator.creds, for commands that run as another user." env:"-"`
	Add     string   `help:"Create NAME.creds, which allows working under that name." env:"-" placeholder:"NAME"`
	Job     []string `help:"Limit the added file to these jobs." env:"-" placeholder:"JOB"`
	Pool    bool     `help:"Let the added file work under any name, for replicas that share it; they can impersonate each other." env:"-"`
	Renew   bool     `help:"Replace the file of --add, also of server, operator or broker, and revoke the old credentials." env:"-"`
	Overlap validity `help:"With --renew, let the old file work for this long, as in 7d, so that its holder has time to switch." env:"-" placeholder:"DURATION"`
	Revoke  string   `help:"Revoke the file of this name; running brokers disconnect its holders, and federated jobs remove its site." env:"-" placeholder:"NAME"`
	// Revocations resends to the brokers all revocations that --revoke and --renew have made.
	Revocations bool     `help:"Send all revocations to the brokers again, as after a lost store." env:"-"`
	NATS        []string `name:"nats" help:"Brokers to send a revocation to (default: the brokers of --address)." placeholder:"URL"`
}

// Run creates, renews or revokes the keys and credentials in c.Dir, as the flags say.
func (c *KeysCmd) Run(ctx context.Context) error {
	if err := c.checkFlags(); err != nil {
		return err
	}
	if len(c.Address) > 0 || c.Add != "" || c.Revoke != "" || c.Revocations {
		return c.manage(ctx)
	}
	return c.shareSecrets()
}

// shareSecrets creates the secret files that do not exist yet, and prints the flags that use them.
func (c *KeysCmd) shareSecrets() error {
	if err := os.MkdirAll(c.Dir, 0o750); err != nil {
		return fmt.Errorf("keys: %w", err)
	}
	for name, make := range map[string]func() string{"gossip.key": gossipKey, "token": rand.Text, "http": rand.Text} {
		if err := keep(filepath.Join(c.Dir, name), make()); err != nil {
			return fmt.Errorf("keys: %w", err)
		}
	}
	at := func(name string) string { return shell.Quote("@" + filepath.Join(c.Dir, name)) }
	fmt.Printf("keys are in %s; every process needs: --gossip-key %s --token %s; a process with --http also needs: --http-token %s\n", c.Dir, at("gossip.key"), at("token"), at("http"))
	return nil
}

// keep atomically writes a secret to a file that the user's group may read, unless the file exists.
func keep(name, secret string) error {
	f, err := os.CreateTemp(filepath.Dir(name), ".new-*")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name()) // The hard link made below keeps the file under its final name.
	_ = f.Chmod(0o640)        // Some shared volumes refuse this, and the file then stays private.
	_, err = fmt.Fprintln(f, secret)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if os.Link(f.Name(), name) == nil {
		return nil
	}
	if _, err := os.Lstat(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return os.Rename(f.Name(), name) // The volume has no hard links.
}

func gossipKey() string {
	b := make([]byte, 32)
	rand.Read(b) // never fails
	return base64.StdEncoding.EncodeToString(b)
}

// Help returns the examples that the command's help shows.
func (*KeysCmd) Help() string {
	return `Examples:

  tributary keys secure --address broker.example.org:4222
  tributary keys secure --add clinic-a --job clinics`
}
