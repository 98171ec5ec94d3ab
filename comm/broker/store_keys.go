package broker

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/nats-io/nats-server/v2/server"

	"tributary/internal/base/atomicfile"
)

// ErrOtherKeys is wrapped by Start if the store was written with keys that the broker lacks. The store is not modified.
var ErrOtherKeys = errors.New("the store belongs to other credentials")

// StoreHasKeys reports whether a broker with keys has used the folder dir as its store.
func StoreHasKeys(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, accountFile))
	return err == nil
}

// checkStoreKeys returns an error if the store belongs to an account that the broker cannot take over. NATS keeps a
// store for each account, so the broker would seem to have lost all jobs.
func (o Options) checkStoreKeys() error {
	text, err := os.ReadFile(filepath.Join(o.StoreDir, accountFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	_, err = os.Stat(filepath.Join(o.StoreDir, server.JetStreamStoreDir))
	used, was, how := err == nil, strings.TrimSpace(string(text)), ""
	switch {
	case o.hasAccountFolder(): // The file may be damaged.
		return nil
	case was == "" && used && o.Keys != nil && o.Cluster.Name != "": // The brokers' common log names the account.
		how = "by a cluster of brokers without --keys"
	case was == "", o.Keys != nil && was == o.Keys.Account:
		return nil
	case o.Keys == nil:
		how = "with --keys"
	default:
		how = "with the --keys of another cluster"
	}
	return fmt.Errorf("%w: %s was written %s; to switch, start the cluster as before, run tributary stop for each job, "+
		"restart the brokers with an empty --dir and the servers with their folders, and run tributary restore", ErrOtherKeys, o.StoreDir, how)
}

// hasAccountFolder reports whether NATS has stored something under the account of the broker's keys.
func (o Options) hasAccountFolder() bool {
	if o.Keys == nil {
		return false
	}
	_, err := os.Stat(filepath.Join(o.StoreDir, server.JetStreamStoreDir, o.Keys.Account))
	return err == nil
}

// adoptStore ties the store to the broker's keys, if it has any, and moves what was written without keys to their
// account. The account is recorded first, so after a crash no broker without keys finds an empty store.
func (o Options) adoptStore() error {
	if o.Keys == nil {
		return nil
	}
	path, line := filepath.Join(o.StoreDir, accountFile), o.Keys.Account+"\n"
	if text, _ := os.ReadFile(path); string(text) != line {
		if err := atomicfile.Write(path, 0o600, []byte(line)); err != nil {
			return err
		}
	}
	accounts := filepath.Join(o.StoreDir, server.JetStreamStoreDir)
	keyless := filepath.Join(accounts, server.DEFAULT_GLOBAL_ACCOUNT)
	if streams, _ := os.ReadDir(filepath.Join(keyless, "streams")); len(streams) == 0 { // Most stores lack the folder.
		return nil
	}
	if err := os.Rename(keyless, filepath.Join(accounts, o.Keys.Account)); err != nil {
		return fmt.Errorf("move the store to the account of %s: %w", o.Keys.Dir, err)
	}
	o.Logger.Info("the store was written without keys, and now belongs to these", "store", o.StoreDir, "keys", o.Keys.Dir)
	return atomicfile.SyncDir(accounts)
}
