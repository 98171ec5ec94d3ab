package serve

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"tributary/comm"
	"tributary/internal/core/mask"
)

// SiteKeyCmd is the command `site-key`, with which a site makes its own key for jobs with secure_sum.
type SiteKeyCmd struct {
	Name string `arg:"" help:"Name of the site. Its secret key is written to NAME.key, unless that file exists."`
}

// Run prints the site's line of the roster. It never replaces a key.
func (c *SiteKeyCmd) Run() error {
	if err := comm.ValidToken(c.Name); err != nil {
		return fmt.Errorf("the site's name: %w", err)
	}
	path := c.Name + ".key"
	if err := createSiteKey(path); errors.Is(err, fs.ErrExist) {
		fmt.Fprintf(os.Stderr, "%s exists and is kept\n", path)
	} else if err != nil {
		return err
	}
	secret, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	public, err := mask.PublicKey(string(secret))
	if err != nil {
		return fmt.Errorf("%s holds no site's key: move it away, or work in another folder", path)
	}
	_, err = fmt.Println(c.Name, public)
	return err
}

// createSiteKey writes a new key to a new file that only its owner can read.
func createSiteKey(path string) error {
	secret, _, err := mask.NewKey(rand.Reader)
	if err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(f, secret)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}
