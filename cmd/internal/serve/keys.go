package serve

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"tributary/internal/shell"
)

// KeysCmd is the command `keys`, which generates the secrets that the processes of a cluster share.
type KeysCmd struct {
	Dir string `arg:"" help:"Folder for gossip.key, token and http, the token for read-only HTTP access. Existing ones are kept." type:"path"`
}

// Run creates the secret files that do not exist yet, and prints the flags that use them.
func (c *KeysCmd) Run() error {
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

// keep writes a secret that the group may read, whole or not at all, unless the
// file is there already.
func keep(name, secret string) error {
	f, err := os.CreateTemp(filepath.Dir(name), ".new-*")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name()) // the link stays
	_, err = fmt.Fprintln(f, secret)
	if err = errors.Join(err, f.Chmod(0o640), f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Link(f.Name(), name); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

func gossipKey() string {
	b := make([]byte, 32)
	rand.Read(b) // never fails
	return base64.StdEncoding.EncodeToString(b)
}
