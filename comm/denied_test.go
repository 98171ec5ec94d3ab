package comm_test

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
	"tributary/comm/broker"
	"tributary/comm/keys"
	"tributary/comm/wire"
	"tributary/internal/test/ports"
)

// logLines passes each line of a log to a channel.
type logLines chan string

func (l logLines) Write(b []byte) (int, error) {
	l <- string(b)
	return len(b), nil
}

// With permissions that users wrote themselves, a denied subject is logged once. It ends only a worker that cannot reach
// its coordinator.
func TestDeniedSubjects(t *testing.T) {
	nothing := &server.SubjectPermission{Deny: []string{">"}}
	s, err := server.NewServer(&server.Options{Host: "127.0.0.1", Port: -1, NoLog: true, NoSigs: true,
		Users: []*server.User{{Username: "site", Password: "secret", Permissions: &server.Permissions{Publish: nothing}}}})
	if err != nil {
		t.Fatal(err)
	}
	go s.Start()
	defer s.Shutdown()
	if !s.ReadyForConnections(time.Minute) {
		t.Fatal("the broker does not start")
	}
	logged, refused := make(logLines, 10), make(chan error, 10)
	c := dial(t, comm.Options{URL: s.ClientURL(), Extra: []nats.Option{nats.UserInfo("site", "secret")}, Wait: time.Hour,
		Logger: slog.New(slog.NewTextHandler(logged, nil)), OnRefused: func(err error) { refused <- err }})
	for _, subject := range []string{"tb.j.files.a.b", "tb.j.files.a.b", comm.CoordSubject("j", "w")} {
		if err := c.Publish(subject, &wire.Header{Kind: wire.Join, Job: "j"}, nil); err != nil {
			t.Fatal(err)
		}
	}
	if err := next(t, refused); !errors.Is(err, nats.ErrPermissionViolation) || !strings.Contains(err.Error(), "denies publishing to tb.j.coord.w: allow it") {
		t.Errorf("the client ends with %v", err)
	}
	if line := next(t, logged); len(logged) > 0 || !strings.Contains(line, "denies publishing to tb.j.files.a.b") {
		t.Errorf("it logs %q and %d more lines", line, len(logged))
	}
}

// A client without keys learns why it cannot reconnect to a broker that has restarted with them. A worker's file ends
// its holder at any denied subject but that of last saves, which keys of earlier releases lack.
func TestBrokerGetsKeys(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	port, address := ports.Free(t, 1)
	plain, err := broker.Start(broker.Options{Port: port[0], StoreDir: t.TempDir()})
	check(err)
	logged := make(logLines, 100)
	dial(t, comm.Options{URL: address[0], Logger: slog.New(slog.NewTextHandler(logged, nil))})
	check(plain.Close())

	folder, err := keys.Create(filepath.Join(t.TempDir(), "keys"), keys.Options{Addresses: address})
	check(err)
	defer folder.Close()
	file, err := folder.Add(keys.Party{Name: "a"})
	check(err)
	brokerKeys, err := keys.ReadBroker(folder.Path(keys.Brokers), time.Now())
	check(err)
	secure, err := broker.Start(broker.Options{Port: port[0], StoreDir: t.TempDir(), Keys: brokerKeys})
	check(err)
	defer secure.Close()
	for !strings.Contains(next(t, logged), "cannot reconnect: the broker uses TLS") {
	}

	refused := make(chan error, 1)
	c := dial(t, comm.Options{Creds: file.Path, Wait: time.Hour, OnRefused: func(err error) { refused <- err }})
	check(comm.Raw(c).Publish(comm.LastSaveSubject("j", "b"), nil))
	check(c.Publish(comm.DecisionsSubject("j"), &wire.Header{Kind: wire.News, Job: "j"}, nil))
	if err := next(t, refused); !strings.Contains(err.Error(), "denies publishing to tb.j.news: "+file.Path+" allows only working as a") {
		t.Errorf("the client ends with %v", err)
	}
}

// Permissions from an earlier release do not let a worker ask for its broker's routes. That is no error.
func TestDeniedReach(t *testing.T) {
	job := &server.SubjectPermission{Allow: []string{"tb.j.>"}}
	s, err := server.NewServer(&server.Options{Host: "127.0.0.1", Port: -1, NoLog: true, NoSigs: true,
		Cluster: server.ClusterOpts{Name: "c", Host: "127.0.0.1", Port: -1},
		Users: []*server.User{{Username: "site", Password: "secret",
			Permissions: &server.Permissions{Publish: job, Subscribe: job}}}})
	if err != nil {
		t.Fatal(err)
	}
	s.Start()
	defer stop(s)
	logged := make(logLines, 100)
	c := dial(t, comm.Options{URL: s.ClientURL(), Extra: []nats.Option{nats.UserInfo("site", "secret")}, Wait: time.Hour,
		Logger: slog.New(slog.NewTextHandler(logged, &slog.HandlerOptions{Level: slog.LevelError}))})
	defer c.Close()
	if err := c.Publish("other", &wire.Header{Kind: wire.Join, Job: "j"}, nil); err != nil {
		t.Fatal(err)
	}
	if line := next(t, logged); !strings.Contains(line, "denies publishing to other") {
		t.Errorf("the first error is %q", line)
	}
}
