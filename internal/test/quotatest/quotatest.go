// Package quotatest starts stock NATS servers whose account has limits.
package quotatest

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// Start runs a server with 400 MiB of storage until the test ends, and returns the URL of its account. The account has
// the given settings, in the syntax of nats.conf.
func Start(t *testing.T, account string) string {
	t.Helper()
	options := &server.Options{NoLog: true, NoSigs: true}
	err := options.ProcessConfigString(fmt.Sprintf(`
		listen: "127.0.0.1:-1"
		max_payload: 8MB
		jetstream {store_dir: %q, max_file_store: 400MB}
		accounts {team {users: [{user: team, password: secret}], %s}}`, t.TempDir(), account))
	if err != nil {
		t.Fatal(err)
	}
	s, err := server.NewServer(options)
	if err != nil {
		t.Fatal(err)
	}
	s.Start()
	t.Cleanup(s.WaitForShutdown)
	t.Cleanup(s.Shutdown)
	if !s.ReadyForConnections(2 * time.Minute) {
		t.Fatal("the NATS server does not start")
	}
	return fmt.Sprint("nats://team:secret@", s.Addr())
}
