package client_test

import (
	"context"
	"testing"

	"tributary/comm"
	"tributary/comm/credentials"
	"tributary/comm/wire"
	"tributary/internal/client"
)

// siteConn is a connection that was dialled with a worker's credentials file.
type siteConn struct{ comm.Conn }

func (siteConn) Creds() *credentials.File {
	return &credentials.File{Name: "site", Role: credentials.Worker}
}

func TestNameComesFromCredentials(t *testing.T) {
	conn := siteConn{comm.NewMemory().Connect("test")}
	defer conn.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	if _, err := conn.Subscribe(comm.CoordSubject("j", "site"), func(_ string, m *wire.Message) {
		m.Release()
		cancel()
	}); err != nil {
		t.Fatal(err)
	}
	if _, err := client.Join(ctx, client.Options{Conn: conn, Job: "j"}); ctx.Err() == nil {
		t.Errorf("the worker did not ask to join as site: %v", err)
	}
}
