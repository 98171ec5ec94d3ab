package keys_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"tributary/comm/broker"
	"tributary/comm/keys"
	"tributary/internal/test/ports"
)

func TestRenewalKeepsTheLifetime(t *testing.T) {
	const valid = 90 * 24 * time.Hour
	f, _ := create(t, "127.0.0.1:4222")
	must(f.Add(keys.Party{Name: "site", Options: keys.Options{Valid: valid}}))
	noError(t, os.Remove(f.Path("site")))
	must(f.Renew(keys.Party{Name: keys.Brokers, Options: keys.Options{Valid: valid}}))
	must(f.Renew(keys.Party{Name: keys.Brokers}))
	for _, end := range []time.Time{must(f.Renew(keys.Party{Name: "site"})).Expires, brokerKeys(f).Certificate.Leaf.NotAfter} {
		if left := time.Until(end); left > valid || left < valid-time.Hour {
			t.Errorf("renewed for %v", left)
		}
	}
}

func TestOldFileWorksUntilTheStatedTime(t *testing.T) {
	t.Parallel()
	f, b := single(t)
	slow, quick := must(f.Add(keys.Party{Name: "slow"})), must(f.Add(keys.Party{Name: "quick"}))
	_, ended, err := connect(t, quick, b.URL())
	noError(t, err)
	must(f.Renew(keys.Party{Name: "slow", OldUntil: time.Now().Add(time.Hour)}))
	// Brokers count whole seconds. If the folder did not, its next change would admit the file again for the rest of that second.
	renewed := must(f.Renew(keys.Party{Name: "quick", OldUntil: time.Now().Truncate(time.Second).Add(3999 * time.Millisecond)}))
	must(f.Publish(t.Context(), nil))
	awaitEnd(t, ended)
	if !refused(t, quick, b.URL()) || refused(t, renewed, b.URL()) || refused(t, slow, b.URL()) {
		t.Error("want only the file refused whose time is over")
	}
	noError(t, f.Revoke("slow"))
	must(f.Publish(t.Context(), nil))
	if !refused(t, slow, b.URL()) || !refused(t, quick, b.URL()) {
		t.Error("an old file works after the revocation")
	}
}

func TestRevocationSurvivesTheStore(t *testing.T) {
	t.Parallel()
	port, address := ports.Free(t, 1)
	f, _ := create(t, address...)
	deployed := t.TempDir()
	noError(t, os.CopyFS(deployed, os.DirFS(f.Path(keys.Brokers))))
	b := start(t, broker.Options{Port: port[0], Keys: must(keys.ReadBroker(deployed, time.Now()))})
	site := must(f.Add(keys.Party{Name: "site"}))
	noError(t, f.Revoke("site"))
	must(f.Publish(t.Context(), nil))
	await(t, "the broker has saved the account", func() bool { _, err := os.Stat(filepath.Join(deployed, "latest.jwt")); return err == nil })
	noError(t, b.Close())
	if b = start(t, broker.Options{Port: port[0], Keys: must(keys.ReadBroker(deployed, time.Now()))}); !refused(t, site, b.URL()) {
		t.Error("a broker with an empty store admits the revoked file")
	}
}

func TestExpiredBrokerIsNotReady(t *testing.T) {
	f, _ := create(t, "127.0.0.1:4222")
	k := brokerKeys(f)
	k.Certificate.Leaf.NotAfter = time.Now().Add(-time.Minute)
	wantError(t, start(t, broker.Options{Keys: k}).Ready(), "expired")
}
