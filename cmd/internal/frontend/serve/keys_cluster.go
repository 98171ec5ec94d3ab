package serve

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"tributary/cmd/internal/frontend/cli"
	"tributary/comm/credentials"
	"tributary/comm/keys"
	"tributary/internal/base/shell"
)

// validity is a duration that may also be written in days or years, such as 90d or 2y.
type validity time.Duration

// UnmarshalText parses a positive duration.
func (v *validity) UnmarshalText(text []byte) error {
	d, err := time.ParseDuration(string(text))
	for suffix, unit := range map[string]time.Duration{"d": 24 * time.Hour, "y": keys.MaxValid / 10} {
		if number, ok := strings.CutSuffix(string(text), suffix); ok {
			var n uint64
			n, err = strconv.ParseUint(number, 10, 16)
			d = time.Duration(min(n, uint64(keys.MaxValid/unit)+1)) * unit
		}
	}
	if err != nil || d < time.Second || d > keys.MaxValid {
		return fmt.Errorf("%q is not a duration of up to ten years, such as 12h, 90d or 2y", text)
	}
	*v = validity(d)
	return nil
}

func (c *KeysCmd) checkFlags() error {
	switch {
	case c.Add == "" && (len(c.Job) > 0 || c.Pool || c.Renew):
		return errors.New("--job, --pool and --renew describe the file of one party: add --add NAME")
	case c.Overlap != 0 && (!c.Renew || c.Add == keys.Brokers):
		return errors.New("--overlap says how long a party's old file works: add --add NAME --renew; the brokers' old certificate works until they restart")
	case c.Revoke != "" && (c.Add != "" || len(c.Address) > 0 || c.Proxy || c.Valid != 0):
		return errors.New("--revoke goes only with --nats, which says where the brokers are; run other changes as a command of their own")
	case c.Revocations && (c.Add != "" || c.Revoke != "" || len(c.Address) > 0):
		return errors.New("--revocations goes only with --nats, which says where the brokers are; run other changes as a command of their own")
	case c.Add == "" && len(c.Address) == 0 && (c.Proxy || c.Valid != 0):
		return errors.New("--proxy and --valid describe new files: add --address HOST:PORT or --add NAME")
	case c.Group && (len(c.Address) == 0 || c.Add != ""):
		return errors.New("--group applies to a cluster's keys: add --address HOST:PORT, and leave out --add")
	case c.Add != "":
		return c.party().Validate()
	}
	return nil
}

func (c *KeysCmd) party() keys.Party {
	return keys.Party{Name: c.Add, Jobs: c.Job, Pool: c.Pool, Options: keys.Options{Addresses: c.Address, Proxy: c.Proxy, Valid: time.Duration(c.Valid)}}
}

// manage creates a cluster's keys, or adds, renews or revokes one credentials file, and tells the brokers if needed.
func (c *KeysCmd) manage(ctx context.Context) error {
	folder, err := c.open()
	if err != nil {
		return err
	}
	defer folder.Close()
	if line := folder.Warning(); line != "" {
		fmt.Fprintln(os.Stderr, "warning:", line)
	}
	switch {
	case c.Revoke != "":
		if err := folder.Revoke(c.Revoke); err != nil {
			return err
		}
		if err := c.publish(ctx, folder, c.Revoke+" may still be connected", "--revoke "+c.Revoke); err != nil {
			return err
		}
		fmt.Fprintf(cli.Out, "%s is revoked: the brokers have disconnected it, and servers close its direct connections within 20 s\n", c.Revoke)
		return nil
	case c.Add != "":
		if err := c.add(folder); err != nil || !c.Renew || c.Add == keys.Brokers {
			return err
		}
		if c.Overlap != 0 { // On failure, advise --revocations: repeating --renew would also retire the new file.
			return c.publish(ctx, folder, "the old file of "+c.Add+" works without a time limit", "--revocations")
		}
		return c.publish(ctx, folder, "the old file of "+c.Add+" still works", "--add "+c.Add+" --renew")
	case c.Revocations:
		if err := c.publish(ctx, folder, "revoked files may still work", "--revocations"); err != nil {
			return err
		}
		fmt.Fprintln(cli.Out, "the brokers have all revocations")
	case folder.Unsent():
		return c.publish(ctx, folder, "running brokers lack the latest permissions or revocations", c.addressFlags())
	}
	return nil
}

func (c *KeysCmd) addressFlags() string {
	flags := "--address " + shell.Quote(strings.Join(c.Address, ","))
	if c.Proxy {
		flags += " --proxy"
	}
	return flags
}

// open opens the folder of keys. With --address it also creates the cluster's missing files, unless the folder already
// has keys and --add is given: --address then applies only to the added file.
func (c *KeysCmd) open() (*keys.Folder, error) {
	existed := keys.Exists(c.Dir)
	if len(c.Address) == 0 || c.Add != "" && existed {
		return keys.Open(c.Dir)
	}
	folder, err := keys.Create(c.Dir, c.party().Options)
	if err != nil {
		return nil, err
	}
	if err := keep(filepath.Join(c.Dir, "http"), rand.Text()); err != nil {
		return nil, errors.Join(err, folder.Close())
	}
	if c.Group {
		if err := os.Chmod(folder.Path(keys.Operator), 0o640); err != nil {
			return nil, errors.Join(err, folder.Close())
		}
	}
	path := func(name string) string { return shell.Quote(folder.Path(name)) }
	if existed {
		fmt.Fprintf(cli.Out, "%s has keys already, and its files are kept\n", c.Dir)
		if old, err := credentials.Read(folder.Path(keys.Operator)); err == nil && !slices.Equal(old.Addresses, folder.Addresses()) {
			fmt.Fprintln(cli.Out, "only new files get the new addresses; use older files with --nats, or replace them with --add NAME --renew")
		}
		return folder, nil
	}
	fmt.Fprintf(cli.Out, `keys for the brokers at %s are in %s; keep %s on this machine, and copy only what each process needs:
  tributary broker --keys %s --host 0.0.0.0%s
  tributary serve --creds %s
  tributary submit JOB.yaml --creds %s
create a file for each worker with: tributary keys %s --add NAME
`, strings.Join(folder.Addresses(), ", "), c.Dir, filepath.Join(c.Dir, "private"), path(keys.Brokers), c.portFlag(folder.Addresses()[0]),
		path(keys.Server), path(keys.Operator), shell.Quote(c.Dir))
	return folder, nil
}

// portFlag returns the flag with which a broker listens at url, or "" for the default port.
func (c *KeysCmd) portFlag(url string) string {
	port, _, _ := strings.Cut(url[strings.LastIndexByte(url, ':')+1:], "/")
	switch {
	case c.Proxy:
		return " --websocket PORT   # the proxy forwards to https://HOST:PORT"
	case credentials.IsWebSocket(url):
		return " --websocket " + port
	case port != "4222":
		return " --port " + port
	}
	return ""
}

func (c *KeysCmd) add(folder *keys.Folder) error {
	issue := folder.Add
	if c.Renew {
		issue = folder.Renew
	}
	p := c.party()
	if c.Overlap != 0 {
		p.OldUntil = time.Now().Add(time.Duration(c.Overlap)).Truncate(time.Second)
	}
	file, err := issue(p)
	switch {
	case err != nil:
		return err
	case file == nil:
		fmt.Fprintf(cli.Out, "%s has a new certificate; copy the folder to the brokers and restart them one by one\n", folder.Path(c.Add))
	default:
		fmt.Fprintf(cli.Out, "%s allows %s until %s; its holder needs no other file: --creds %s\n",
			file.Path, file.Allows(), credentials.FormatTime(file.Expires), filepath.Base(file.Path))
	}
	if c.Overlap != 0 {
		fmt.Fprintf(cli.Out, "the old file works until %s, unless it expires earlier\n", credentials.FormatTime(p.OldUntil))
	}
	return nil
}

// publish sends the folder's revocations and permissions to the brokers. If no broker answers, the error includes the
// text in consequence, and advises running `tributary keys` again with the given flags.
func (c *KeysCmd) publish(ctx context.Context, folder *keys.Folder, consequence, flags string) error {
	missed, err := folder.Publish(ctx, c.NATS)
	if err != nil {
		return cmp.Or(ctx.Err(), fmt.Errorf("%w, so %s; when a broker runs, repeat: tributary keys %s %s (add --nats URL if it has another address)",
			err, consequence, shell.Quote(c.Dir), flags))
	}
	for _, err := range missed {
		fmt.Fprintf(os.Stderr, "warning: no answer from %v; it gets the change when it reaches the other brokers\n", err)
	}
	c.updateCluster(ctx, folder)
	return nil
}
