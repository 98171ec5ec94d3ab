package cli

import (
	"bytes"
	"crypto/tls"
	"encoding/pem"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nkeys"

	"tributary/comm"
	"tributary/comm/direct"
	"tributary/comm/wire"
)

// If a server and a worker use TLS and a key with their broker, their direct connection does too, without a further
// flag. A client without the key cannot connect to the server.
func TestDirectIsAsSafeAsTheBroker(t *testing.T) {
	user, err := nkeys.CreateUser()
	if err != nil {
		t.Fatal(err)
	}
	public, _ := user.PublicKey()
	seed, _ := user.Seed()
	cert, err := direct.NewCertificate("")
	if err != nil {
		t.Fatal(err)
	}
	s, err := server.NewServer(&server.Options{Host: "127.0.0.1", Port: -1, NoLog: true, NoSigs: true, Nkeys: []*server.NkeyUser{{Nkey: public}},
		TLS: true, TLSConfig: &tls.Config{Certificates: []tls.Certificate{*cert}, MinVersion: tls.VersionTLS12}, TLSTimeout: 10})
	if err != nil {
		t.Fatal(err)
	}
	go s.Start()
	defer s.Shutdown()
	if !s.ReadyForConnections(10 * time.Second) {
		t.Fatal("no broker")
	}
	dir := t.TempDir()
	b := Broker{NATS: s.ClientURL(), NKey: filepath.Join(dir, "key"), CA: filepath.Join(dir, "ca.pem"), Wait: 10 * time.Second}
	for name, data := range map[string][]byte{b.NKey: seed, b.CA: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Certificate[0]})} {
		if err := os.WriteFile(name, data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	log := slog.New(slog.DiscardHandler)
	node, err := b.Connect(t.Context(), "ps-1", log)
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	e, address, err := node.Listen("127.0.0.1:0", b, Trust{}, log)
	if err != nil {
		t.Fatal(err)
	}
	go e.Run(t.Context()) // A failure would show in the checks below.
	if n := len(strings.Fields(address)); n != 3 {
		t.Fatalf("address %q without a certificate's fingerprint", address)
	}
	if c, err := direct.Dial(t.Context(), address, direct.Client{TCP: true, TLS: true}); err == nil {
		c.Close()
		t.Error("connected without a key")
	}
	if _, err := node.Data.Subscribe("tb.j.shard.0.*", func(subject string, m *wire.Message) {
		if m.Kind == wire.AskAddress {
			node.Data.Publish(comm.WorkerSubject("j", m.Worker), &wire.Header{Kind: wire.Address, Job: "j", Text: address}, nil)
		}
		m.Release()
	}); err != nil {
		t.Fatal(err)
	}
	if err := node.Data.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	// Another server can request checkpoint files.
	asked := make(chan struct{})
	must[comm.Subscription](t)(node.Data.Subscribe(comm.FilesSubject("j", "ps-1", "*"), func(_ string, m *wire.Message) { m.Release(); close(asked) }))
	peer := must[comm.Conn](t)(Direct{Direct: "tcp"}.Dialer(node, b, "ps-2")(t.Context(), address, "j", ""))
	defer peer.Close()
	if err := peer.Publish(comm.FilesSubject("j", "ps-1", "ps-2"), &wire.Header{Kind: wire.AskPiece, Job: "j", Worker: "ps-2"}, nil); err != nil {
		t.Fatal(err)
	}
	<-asked
	said := &bytes.Buffer{}
	worker, err := Direct{Direct: "tcp"}.Connect(t.Context(), b, "w", slog.New(slog.NewTextHandler(said, nil)))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := worker.Data.Subscribe(comm.WorkerSubject("j", "w"), func(_ string, m *wire.Message) { m.Release() }); err != nil {
		t.Fatal(err)
	}
	// The first tensor waits until the direct connection is open.
	if err := worker.Data.Publish("tb.j.shard.0.w", &wire.Header{Kind: wire.Push, Job: "j", Worker: "w"}, []byte{0, 0, 0, 0}); err != nil {
		t.Fatal(err)
	}
	worker.Close()
	if !strings.Contains(said.String(), "direct connection") || strings.Contains(said.String(), "no direct") {
		t.Errorf("the worker said\n%s", said)
	}
}
