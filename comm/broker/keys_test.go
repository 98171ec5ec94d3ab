package broker

import (
	"errors"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"tributary/comm"
	"tributary/comm/keys"
	"tributary/internal/ports"
)

func TestWarningWithoutTLS(t *testing.T) {
	for host, want := range map[string]bool{"0.0.0.0": true, "127.0.0.1": false} {
		var log strings.Builder
		err := Options{Host: host, Token: "secret", Logger: slog.New(slog.NewTextHandler(&log, nil))}.secure(&server.Options{})
		if err != nil || strings.Contains(log.String(), "without TLS") != want {
			t.Errorf("host %s: %v, log %q", host, err, &log)
		}
	}
}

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
