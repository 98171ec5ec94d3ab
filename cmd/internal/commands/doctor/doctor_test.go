package doctor

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"tributary/cluster/admin"
	"tributary/cluster/gossip"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/serve"
	"tributary/comm/broker"
	"tributary/comm/keys"
	"tributary/internal/core/protocol"
	"tributary/internal/server/cluster"
	"tributary/internal/test/ports"
	"tributary/job"
	"tributary/job/jobfile"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// expect fails unless the report has a line for each pattern, and as many failures as the patterns name.
func expect(t *testing.T, r report, patterns ...string) {
	t.Helper()
	var out strings.Builder
	check(t, r.print(&out))
	failures := 0
	for _, p := range patterns {
		if strings.HasPrefix(p, failure) {
			failures++
		}
		if !regexp.MustCompile("(?m)^" + strings.ReplaceAll(p, " ", " +")).MatchString(out.String()) {
			t.Errorf("no line %q in:\n%s", p, &out)
		}
	}
	if r.count(failure) != failures {
		t.Errorf("want %d failures in:\n%s", failures, &out)
	}
}

// examine runs the checks with a clock that is ahead by skew, and a resolver that knows no name.
func examine(t *testing.T, c Cmd, skew time.Duration) report {
	c.Timeout = time.Minute
	return (&checker{Cmd: &c, now: func() time.Time { return time.Now().Add(skew) },
		resolve: func(context.Context, string) ([]netip.Addr, error) { return nil, errors.New("no such host") }}).run(t.Context())
}

func freeAddress(t *testing.T) netip.AddrPort {
	_, free := ports.Free(t, 1)
	return netip.MustParseAddrPort(free[0])
}

// startServer runs the server ps-1 with a direct endpoint until the test ends, and submits the job clinics.
func startServer(t *testing.T, access cli.Broker) {
	link, err := access.Connect(t.Context(), "ps-1", noLog)
	check(t, err)
	endpoint, address, err := link.Listen("127.0.0.1:0", access, cli.Trust{}, noLog)
	check(t, err)
	store, err := link.Authority(t.Context())
	check(t, err)
	o := cluster.Options{Name: "ps-1", Dir: t.TempDir(), Logger: noLog, Direct: address, Access: endpoint.Admit}
	var running sync.WaitGroup
	running.Go(func() { endpoint.Run(t.Context()) })
	running.Go(func() { serve.RunNode(t.Context(), link, o, func(*cluster.Node) {}) })
	t.Cleanup(func() { running.Wait(); link.Close() })
	spec, err := jobfile.Parse([]byte(`{name: clinics, steps: 7, servers: 1, data: {name: none}, model: {kind: tensors, tensors: [{name: w, shape: [2]}]}}`))
	check(t, err)
	for {
		if _, err = admin.SubmitFrom(t.Context(), store, job.NewRecord(spec, nil), nil); !errors.Is(err, admin.ErrTooFewNodes) {
			check(t, err)
			return
		}
		admin.Sleep(t.Context(), 10*time.Millisecond)
	}
}

func TestClusterWithKeys(t *testing.T) {
	at, dir := freeAddress(t), t.TempDir()
	folder, err := keys.Create(filepath.Join(dir, "keys"), keys.Options{Addresses: []string{at.String()}})
	check(t, err)
	defer folder.Close()
	_, err = folder.Add(keys.Party{Name: "a", Jobs: []string{"clinics"}, Options: keys.Options{Valid: 90 * 24 * time.Hour}})
	check(t, err)
	brokerKeys, err := keys.ReadBroker(folder.Path(keys.Brokers), time.Now())
	check(t, err)
	b, err := broker.Start(broker.Options{Port: int(at.Port()), StoreDir: filepath.Join(dir, "broker"), Keys: brokerKeys})
	check(t, err)
	t.Cleanup(func() { b.Close() })
	operator, worker := cli.Broker{Creds: folder.Path(keys.Operator)}, cli.Broker{Creds: folder.Path("a")}

	for range 2 { // the first run has not created the store
		expect(t, examine(t, Cmd{Broker: operator}, 0), "ok jetstream .*will create the store", "warning servers .*tributary serve --creds")
	}
	startServer(t, operator)
	expect(t, examine(t, Cmd{Broker: operator}, 0), "ok expiry", "ok port", "ok tls .*TLS 1.3", "ok login", "ok permissions .*JetStream",
		"ok jetstream .*1 of 1", "skipped gossip", "ok version ps-1", "ok clock ps-1", "ok direct ps-1: .*with TLS")
	expect(t, examine(t, Cmd{Broker: operator}, time.Hour), "warning clock ps-1: .*NTP")
	expect(t, examine(t, Cmd{Broker: worker}, 0), "ok permissions clinics: .*worker a", "ok job clinics: .*7 steps", "skipped cluster")
	expect(t, examine(t, Cmd{Broker: worker, Job: "banks"}, 0), `failure permissions .*not in job "banks"`)
	expect(t, examine(t, Cmd{Broker: worker}, 70*24*time.Hour), "warning credentials .*expire at")
	expect(t, examine(t, Cmd{Broker: worker}, 100*24*time.Hour), "failure expiry .*--renew")
	expect(t, examine(t, Cmd{Broker: cli.Broker{NATS: at.String()}}, 0), "ok port", "failure tls .*add --creds")
	worker.NATS = "tls://broker.invalid," + freeAddress(t).String() + "," + at.String()
	expect(t, examine(t, Cmd{Broker: worker}, 0), "failure name .*no such host", "failure port .*start the broker", "ok job")

	gossipAt := freeAddress(t)
	member, err := operator.Member(gossipAt.String(), "broker", gossip.Broker, noLog)
	check(t, err)
	check(t, member.Announce(at.String()))
	var running sync.WaitGroup
	running.Go(func() { member.Run(t.Context()) })
	t.Cleanup(running.Wait)
	operator.Join = []string{gossipAt.String()}
	for nodes, _ := member.Nodes(t.Context()); len(nodes) == 0; nodes, _ = member.Nodes(t.Context()) { // Its port opens earlier.
		admin.Sleep(t.Context(), 10*time.Millisecond)
	}
	expect(t, examine(t, Cmd{Broker: operator}, 0), "ok gossip .*members: 1", "warning gossip ps-1: .*--gossip")
}

// The broker is a NATS server without JetStream, whose permissions its users wrote.
func TestOtherBroker(t *testing.T) {
	limited := func(publish ...string) *server.Permissions {
		return &server.Permissions{Publish: &server.SubjectPermission{Allow: publish}}
	}
	s, err := server.NewServer(&server.Options{Host: "127.0.0.1", Port: -1, NoLog: true, NoSigs: true, Users: []*server.User{
		{Username: "admin", Password: "secret"},
		{Username: "worker", Password: "secret", Permissions: limited("tb.doctor.>")},
		{Username: "mute", Password: "secret", Permissions: limited("tb.*.shard.>", "tb.*.coord.*")}}})
	check(t, err)
	go s.Start()
	defer s.Shutdown()
	if !s.ReadyForConnections(time.Minute) {
		t.Fatal("the broker does not start")
	}
	for user, want := range map[string]string{"admin": "failure jetstream .*nats-server -js", "worker": `skipped cluster .*denies \$JS`,
		"mute": "failure permissions .*denies publishing to tb.doctor.alive.w", "unknown": "failure login .*password"} {
		r := examine(t, Cmd{Name: "w", Broker: cli.Broker{NATS: "nats://" + user + ":secret@" + s.Addr().String()}}, 0)
		expect(t, r, want)
		for _, f := range r {
			if strings.Contains(f.Target+f.Message, "secret") {
				t.Errorf("%+v shows the password", f)
			}
		}
	}
}

// A proxy on this machine replaces the version in a broker's greeting.
func TestOldBrokerIsOnlyAWarning(t *testing.T) {
	b := startBroker(t, broker.Options{})
	for version, warns := range map[string]bool{"2.11.17": true, "2.12.0": true, "2.12.11": true, "2.12.12": false, "2.12.13": false,
		"2.14.2": true, "2.14.3-RC.1": true, "2.14.3": false, "2.15.0": false, "3.0.0": false, "unknown": false} {
		r := examine(t, Cmd{Broker: cli.Broker{NATS: withVersion(t, b.URL(), version)}}, 0)
		expect(t, r, "ok login .*NATS "+version, "ok jetstream")
		warned := slices.ContainsFunc(r, func(f finding) bool {
			return f.Status == warning && strings.Contains(f.Message, "upgrade it to 2.12.12")
		})
		if warned != warns {
			t.Errorf("NATS %s: warned = %t in %+v", version, warned, r)
		}
	}
}

// withVersion returns the address of a proxy at which the broker at url appears to have another version.
func withVersion(t *testing.T, url, version string) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	t.Cleanup(func() { l.Close() })
	serve := func(client net.Conn) {
		defer client.Close()
		upstream, err := net.Dial("tcp", strings.TrimPrefix(url, "nats://"))
		if err != nil {
			return
		}
		go func() {
			io.Copy(upstream, client)
			upstream.Close()
		}()
		for lines := bufio.NewReader(upstream); err == nil; {
			var line string
			line, err = lines.ReadString('\n')
			if strings.HasPrefix(line, "INFO ") {
				line = strings.Replace(line, server.VERSION, version, 1)
			}
			io.WriteString(client, line)
		}
	}
	go func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			go serve(client)
		}
	}()
	return l.Addr().String()
}

func TestServerFindings(t *testing.T) {
	var r report
	older := protocol.OwnVersions()
	older.Numerics--
	checkVersion(&r, admin.Server{Name: "old", Versions: older})
	checkVersion(&r, admin.Server{Name: "other", Versions: protocol.OwnVersions(), Release: "0.1.0"})
	closed := freeAddress(t).String() + " ID"
	checkDirect(t.Context(), &r, "closed", closed, true)
	checkDirect(t.Context(), &r, "remote", closed, false)
	expect(t, r, "failure version .*upgrade server old", "warning version other: it runs 0.1.0", "warning direct closed: .*open that port",
		"warning direct remote: .*--direct-at 0.0.0.0")
}
