package keys_test

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"tributary/comm/broker"
	"tributary/internal/test/ports"
)

// The common log of several brokers names the account, so they would delete a stream that had only been moved.
func TestReplicatedStoreWithoutKeysIsRefused(t *testing.T) {
	f, _ := create(t, "127.0.0.1")
	dir := t.TempDir()
	port, _ := ports.Free(t, 1)
	o := broker.Options{Name: "a", StoreDir: dir, Cluster: broker.Cluster{Name: "c", Size: 3, Port: port[0], FixedNames: true}}
	noError(t, start(t, o).Close())
	before := contents(t, dir)
	o.Keys = brokerKeys(f)
	if _, err := broker.Start(o); !errors.Is(err, broker.ErrOtherKeys) || !maps.EqualFunc(before, contents(t, dir), bytes.Equal) {
		t.Errorf("got %v, want a refusal that leaves the store as it is", err)
	}
}

func TestStoreWithoutKeysOpensWithThem(t *testing.T) {
	t.Parallel()
	f, _ := create(t, "127.0.0.1")
	k := brokerKeys(f)
	for _, interrupted := range []bool{false, true} {
		dir := t.TempDir()
		b := start(t, broker.Options{StoreDir: dir, Token: "secret"})
		nc := must(b.Connect())
		written := must(must(must(jetstream.New(nc)).CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b"})).PutString(t.Context(), "spent", "7"))
		nc.Close()
		noError(t, b.Close())
		if interrupted { // A broker was killed after it had recorded the account.
			noError(t, os.WriteFile(filepath.Join(dir, "account"), []byte(k.Account+"\n"), 0o600))
		}
		for range 2 {
			b = start(t, broker.Options{StoreDir: dir, Keys: k})
			nc = must(b.Connect())
			e := must(must(must(jetstream.New(nc)).KeyValue(t.Context(), "b")).Get(t.Context(), "spent"))
			if string(e.Value()) != "7" || e.Revision() != written {
				t.Errorf("got %q at revision %d, want 7 at %d", e.Value(), e.Revision(), written)
			}
			nc.Close()
			noError(t, b.Close())
		}
		if _, err := broker.Start(broker.Options{StoreDir: dir}); !errors.Is(err, broker.ErrOtherKeys) {
			t.Errorf("without the keys: got %v, want a refusal", err)
		}
	}
}

func TestDamagedRecordOfTheAccountIsReplaced(t *testing.T) {
	f, _ := create(t, "127.0.0.1")
	o := broker.Options{StoreDir: t.TempDir(), Keys: brokerKeys(f)}
	b := start(t, o)
	nc := must(b.Connect())
	must(must(jetstream.New(nc)).CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b"}))
	nc.Close()
	noError(t, b.Close())
	path := filepath.Join(o.StoreDir, "account")
	noError(t, os.Truncate(path, 20))
	start(t, o)
	if got := string(must(os.ReadFile(path))); got != o.Keys.Account+"\n" {
		t.Errorf("the store belongs to %q", got)
	}
}
