package comm_test

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"tributary/comm"
)

// The account's limit is below the server's, and a request's header counts towards it.
func TestRequestsFitAnAccountsLimit(t *testing.T) {
	const limit = 512 << 10
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	file := filepath.Join(t.TempDir(), "nats.conf")
	check(os.WriteFile(file, []byte(`listen: "127.0.0.1:-1"
no_auth_user: team
accounts {team {limits {max_payload: 512KB}, users: [{user: team}]}}`), 0o600))
	s, err := server.NewServerFromConfig(&server.Options{ConfigFile: file, NoLog: true, NoSigs: true})
	check(err)
	s.Start()
	defer s.Shutdown()
	s.ReadyForConnections(time.Minute) // Otherwise the dial fails.
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	conn, err := comm.DialNATS(ctx, comm.Options{URL: s.ClientURL(), Wait: time.Minute})
	check(err)
	defer conn.Close()
	nc := comm.Raw(conn)
	var parts comm.RequestJoiner
	_, err = nc.Subscribe("echo", func(m *nats.Msg) {
		if request, complete := parts.Add(m.Data); complete {
			_ = comm.Answer(nc, m.Header.Get, request, m.Respond) // The requester reports a missing answer.
		}
	})
	check(err)
	for _, n := range []int{3, limit - 2, limit + 1, 3 * limit} {
		want := bytes.Repeat([]byte("abc"), n/3)
		got, err := comm.Request(ctx, nc, "echo", want)
		check(err)
		if !bytes.Equal(got.Data, want) {
			t.Errorf("a request of %d bytes returns changed, with %d", len(want), len(got.Data))
		}
	}
}
