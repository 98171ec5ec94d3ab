package launch

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"tributary/cmd/internal/local/rundir"
	"tributary/comm/broker"
	"tributary/comm/credentials"
	"tributary/comm/keys"
	"tributary/internal/base/shell"
)

// These name the secrets in the run's folder. They lie outside clusterDir, so --fresh keeps them, and the copies on
// other machines stay valid.
const (
	keysDir = "keys"
	// poolName is the name of the credentials that the other machines share.
	poolName = "workers"
)

// choosePort returns --port, or else the port of the last run if it is free, so that the commands of other machines
// stay valid. Otherwise it returns a free port.
func (c *Cmd) choosePort(listen string) (int, error) {
	if c.Port > 0 {
		return c.Port, nil
	}
	last, _ := os.ReadFile(filepath.Join(c.Dir, rundir.PortFile)) // a first run has none
	return freePort(listen, cmp.Or(strings.TrimSpace(string(last)), "0"))
}

// freePort returns the wanted port if it is free, and otherwise any free one.
func freePort(listen, wanted string) (int, error) {
	l, err := net.Listen("tcp", net.JoinHostPort(listen, wanted))
	if err != nil {
		l, err = net.Listen("tcp", net.JoinHostPort(listen, "0"))
	}
	if err != nil {
		return 0, fmt.Errorf("%w; --host wants an address of this machine, or 0.0.0.0", err)
	}
	return l.Addr().(*net.TCPAddr).Port, l.Close()
}

// chooseAccess sets up authentication in the broker's options o, and records how to connect: this machine uses the host
// local, and other machines the host public. --host uses TLS and credentials files unless --token is given, and the
// folder then keeps them. Without either flag the broker makes a token, which clients find in its store.
func (l *launcher) chooseAccess(o *broker.Options, local, public string) error {
	c, r := l.cmd, l.cluster
	local, public = net.JoinHostPort(local, strconv.Itoa(o.Port)), net.JoinHostPort(public, strconv.Itoa(o.Port))
	withKeys := broker.StoreHasKeys(o.StoreDir)
	if withKeys && c.Token != "" {
		return fmt.Errorf("the run in %s uses credentials files: leave out --token (and TRIBUTARY_TOKEN), or start over with --fresh", c.Dir)
	}
	dir, err := filepath.Abs(c.Dir)
	if err != nil {
		return err
	}
	if withKeys || c.Host != "" && c.Token == "" {
		r.access.NATS = "tls://" + local
		return r.useKeys(o, filepath.Join(dir, keysDir), "tls://"+public)
	}
	r.access.NATS, r.access.Token, r.flags = "nats://"+local, c.Token, "--nats "+shell.Quote("nats://"+public)
	if c.Token != "" {
		r.flags += " --token TOKEN"
	} else {
		r.access.Records = broker.Records(rundir.StoreOfRun(dir))
	}
	o.Token, o.OwnToken, o.Plaintext = string(c.Token), broker.TokenOfRun, c.Plaintext
	r.workerFlags = r.flags
	return nil
}

// useKeys makes the broker require credentials files, and creates the missing ones in dir.
func (r *runCluster) useKeys(o *broker.Options, dir, url string) (err error) {
	if err := createKeys(dir, []string{url}); err != nil {
		return err
	}
	r.useCreds(dir, []string{url})
	o.Keys, err = keys.ReadBroker(filepath.Join(dir, keys.Brokers), time.Now())
	return err
}

// createKeys creates the keys and credentials files that dir lacks, for the brokers at urls.
func createKeys(dir string, urls []string) error {
	folder, err := keys.Create(dir, keys.Options{Addresses: urls})
	if err != nil {
		return err
	}
	defer folder.Close() // it only unlocks
	if _, err := folder.Add(keys.Party{Name: poolName, Pool: true}); !errors.Is(err, keys.ErrExists) {
		return err
	}
	return nil
}

func credsPath(dir, name string) string { return filepath.Join(dir, name+".creds") }

// useCreds records how to reach the brokers at urls with the files in dir. Local scripts get the operator's file,
// because they create the jobs. Machines that join share one file with a worker's permissions.
func (r *runCluster) useCreds(dir string, urls []string) {
	r.access.Creds = credsPath(dir, keys.Operator)
	r.secretFile = credsPath(dir, poolName)
	r.flags = credsFlags(r.access.Creds, urls)
	r.workerFlags = credsFlags(r.secretFile, urls)
}

// credsFlags returns the flags with which a command reaches the brokers at urls with the credentials file at path.
func credsFlags(path string, urls []string) string {
	text := "--creds " + shell.Quote(path)
	if file, err := credentials.Read(path); err != nil || !slices.Equal(file.Addresses, urls) { // an earlier run had another address
		text += " --nats " + shell.Quote(strings.Join(urls, ","))
	}
	return text
}
