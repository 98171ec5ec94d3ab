package broker

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"tributary/comm"
	"tributary/comm/keys"
	"tributary/internal/test/ports"
)

func TestWebSocketNeedsTheToken(t *testing.T) {
	b := start(t, Options{Token: "secret", WebSocket: -1})
	for token, want := range map[string]bool{"secret": true, "": false} {
		nc, err := nats.Connect(b.WebSocketURL(), nats.Token(token))
		if nc.Close(); (err == nil) != want {
			t.Errorf("token %q: %v", token, err)
		}
	}
}

// A revocation that arrives while the broker retires a file of the account before it stays in force.
func TestRetirementKeepsNewerRevocation(t *testing.T) {
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	port, address := ports.Free(t, 1)
	f, err := keys.Create(filepath.Join(t.TempDir(), "keys"), keys.Options{Addresses: address})
	check(f, err)
	defer f.Close()
	revoked, err := f.Add(keys.Party{Name: "revoked"})
	check(revoked, err)
	check(f.Add(keys.Party{Name: "renewed"}))
	end := time.Now().Add(time.Hour)
	check(f.Renew(keys.Party{Name: "renewed", OldUntil: end}))
	k, err := keys.ReadBroker(f.Path(keys.Brokers), time.Now())
	check(k, err)
	b := start(t, Options{Port: port[0], Keys: k})
	check(nil, f.Revoke("revoked"))
	check(f.Publish(t.Context(), nil))

	b.revokeRetired(k.Accounts[k.Account], end)
	nc, err := nats.Connect(b.URL(), comm.CredsOptions(revoked, b.URL())...)
	if nc.Close(); !errors.Is(err, nats.ErrAuthorization) {
		t.Errorf("the revoked file connects with the error %v, want a refusal", err)
	}
}

// newKeys returns the brokers' keys of a new cluster with the given addresses.
func newKeys(t *testing.T, addresses []string) *keys.Broker {
	t.Helper()
	f, err := keys.Create(filepath.Join(t.TempDir(), "keys"), keys.Options{Addresses: addresses})
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	k, err := keys.ReadBroker(f.Path(keys.Brokers), time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// listenHook is a log that calls a function while NATS says that it listens, which is before it accepts a client.
type listenHook func()

func (call listenHook) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("Listening for client connections")) {
		call()
	}
	return len(line), nil
}

// A broker without a stream has loaded the account before it accepts a connection. Otherwise the first client races
// with the first route, and NATS may refuse that client. JetStream creates the account's folder when it is loaded.
func TestAccountIsLoadedBeforeTheFirstClient(t *testing.T) {
	port, address := ports.Free(t, 1)
	o := Options{Port: port[0], StoreDir: t.TempDir(), Keys: newKeys(t, address)}
	for _, store := range []string{"new", "used"} {
		missing := errors.New("the broker has not said that it listens")
		hook := listenHook(func() { _, missing = os.Stat(filepath.Join(o.StoreDir, server.JetStreamStoreDir, o.Keys.Account)) })
		o.Logger = slog.New(slog.NewTextHandler(hook, &slog.HandlerOptions{Level: slog.LevelDebug}))
		if err := start(t, o).Close(); err != nil {
			t.Fatal(err)
		}
		if missing != nil {
			t.Errorf("the account is not loaded when the broker of a %s store listens: %v", store, missing)
		}
	}
}
