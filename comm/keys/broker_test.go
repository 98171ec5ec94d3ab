package keys_test

import (
	"bytes"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"tributary/comm"
	"tributary/comm/broker"
	"tributary/comm/credentials"
	"tributary/comm/keys"
	"tributary/comm/wire"
	"tributary/internal/test/ports"
)

const patience = time.Minute

// await polls until done reports true.
func await(t *testing.T, what string, done func() bool) {
	t.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(patience); !done(); <-tick.C {
		if time.Now().After(end) {
			t.Fatal("timed out waiting until " + what)
		}
	}
}

func brokerKeys(f *keys.Folder) *keys.Broker {
	return must(keys.ReadBroker(f.Path(keys.Brokers), time.Now()))
}

func start(t *testing.T, o broker.Options) *broker.Broker {
	b := must(broker.Start(o))
	t.Cleanup(func() { b.Close() })
	return b
}

// single returns a keys folder and a running broker at its address, with WebSocket.
func single(t *testing.T) (*keys.Folder, *broker.Broker) {
	port, address := ports.Free(t, 1)
	f, _ := create(t, address...)
	return f, start(t, broker.Options{Port: port[0], WebSocket: -1, Keys: brokerKeys(f)})
}

// connect connects as the holder of file, without reconnecting. It returns a channel that is closed with the connection.
func connect(t *testing.T, file *credentials.File, url string) (*nats.Conn, chan struct{}, error) {
	fixed, ended := *file, make(chan struct{})
	fixed.Path = "" // so that a renewed file is not picked up
	nc, err := nats.Connect(url, append(comm.CredsOptions(&fixed, url), nats.NoReconnect(), nats.Timeout(patience),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}), nats.ClosedHandler(func(*nats.Conn) { close(ended) }))...)
	t.Cleanup(nc.Close)
	return nc, ended, err
}

// refused reports whether the broker refuses the holder of file. A broker hangs up on a client that is slow to prove
// who it is. That is no answer, so the client asks again.
func refused(t *testing.T, file *credentials.File, url string) bool {
	t.Helper()
	var err error
	for range 10 {
		var nc *nats.Conn
		nc, _, err = connect(t, file, url)
		nc.Close()
		if err == nil || errors.Is(err, nats.ErrAuthorization) || errors.Is(err, nats.ErrAuthRevoked) {
			return err != nil
		}
	}
	t.Logf("the broker neither admits nor refuses: %v", err)
	return false
}

func awaitEnd(t *testing.T, ended chan struct{}) {
	t.Helper()
	select {
	case <-ended:
	case <-time.After(patience):
		t.Fatal("the revoked connection stays open")
	}
}

// logLines is a log that a test reads.
type logLines chan string

func (l logLines) Write(b []byte) (int, error) {
	select {
	case l <- string(b):
	default:
	}
	return len(b), nil
}

func (l logLines) logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(l, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

func (l logLines) await(t *testing.T, text string) {
	t.Helper()
	await(t, "the log says "+text, func() bool { return len(l) > 0 && strings.Contains(<-l, text) })
}

// A file is all that a client needs, under any address of the broker, also through a proxy and with a stock client.
func TestWaysToConnect(t *testing.T) {
	t.Parallel()
	f, b := single(t)
	site := must(f.Add(keys.Party{Name: "site"}))
	forward := httputil.NewSingleHostReverseProxy(must(url.Parse(strings.Replace(b.WebSocketURL(), "wss:", "https:", 1))))
	forward.Transport = &http.Transport{TLSClientConfig: site.TLS("")}
	proxy := httptest.NewTLSServer(forward)
	defer proxy.Close()
	proxied := must(f.Add(keys.Party{Name: "proxied", Options: keys.Options{Addresses: []string{proxy.Listener.Addr().String()}, Proxy: true}}))
	proxyCA := filepath.Join(t.TempDir(), "ca.pem") // stands for the system's authorities
	noError(t, os.WriteFile(proxyCA, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: proxy.Certificate().Raw}), 0o600))
	for name, o := range map[string]comm.Options{
		"the file's address": {Creds: site.Path},
		"another name":       {Creds: site.Path, URL: strings.Replace(b.URL(), "tls://127.0.0.1", "localhost", 1)},
		"WebSocket":          {Creds: site.Path, URL: b.WebSocketURL()},
		"proxy":              {Creds: proxied.Path, Extra: []nats.Option{nats.RootCAs(proxyCA)}},
		"past the proxy":     {Creds: proxied.Path, URL: b.URL()},
		"stock client":       {URL: b.URL(), Extra: []nats.Option{nats.UserCredentials(site.Path), nats.RootCAs(site.Path)}},
	} {
		o.Wait = patience
		c, err := comm.DialNATS(t.Context(), o)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if _, err := comm.Raw(c).TLSConnectionState(); err != nil || o.Creds != "" && comm.CredsOf(c).Path != o.Creds {
			t.Errorf("%s: %v, %v", name, err, comm.CredsOf(c))
		}
		noError(t, c.Close())
	}
	other, _ := create(t, b.URL())
	for name, o := range map[string]comm.Options{"an unknown proxy": {Creds: proxied.Path}, "another cluster": {Creds: other.Path(keys.Server)}} {
		o.Wait = patience
		if _, err := comm.DialNATS(t.Context(), o); !errors.As(err, new(*tls.CertificateVerificationError)) {
			t.Errorf("%s: %v", name, err)
		}
	}
	stranger := must(credentials.Read(other.Path(keys.Server)))
	if stranger.Authority = site.Authority; !refused(t, stranger, b.URL()) {
		t.Error("the broker admits the administrator of another cluster")
	}
}

func TestWarnings(t *testing.T) {
	t.Parallel()
	f, _ := single(t)
	site, log := must(f.Add(keys.Party{Name: "site", Options: keys.Options{Valid: 29 * 24 * time.Hour}})), make(logLines, 100)
	noError(t, os.Chmod(site.Path, 0o644))
	for range 2 {
		noError(t, must(comm.DialNATS(t.Context(), comm.Options{Creds: site.Path, Logger: log.logger(), Wait: patience})).Close())
	}
	if len(log) != 2 || !strings.Contains(<-log, "--add site --renew") || !strings.Contains(<-log, "chmod 600") {
		t.Error("want one warning about the expiry and one about the mode")
	}
}

// A running process reconnects with its renewed file, and the old file is refused.
func TestRenewWhileConnected(t *testing.T) {
	t.Parallel()
	f, b := single(t)
	old, states := must(f.Add(keys.Party{Name: "site"})), make(chan bool, 10)
	c := must(comm.DialNATS(t.Context(), comm.Options{Creds: old.Path, Wait: patience, OnState: func(up bool) { states <- up }}))
	defer c.Close()
	must(f.Renew(keys.Party{Name: "site"}))
	must(f.Publish(t.Context(), nil))
	await(t, "the process has reconnected", func() bool { return len(states) > 0 && <-states })
	noError(t, c.Publish(comm.CoordSubject("j", "site"), &wire.Header{Kind: wire.Leave, Job: "j"}, nil))
	if !refused(t, old, b.URL()) {
		t.Error("the old file still works")
	}
}

// A revocation reaches three brokers, one of which was down, and survives their restart with the keys from before it.
func TestRevocationInCluster(t *testing.T) {
	t.Parallel()
	port, address := ports.Free(t, 6)
	f, _ := create(t, address[:3]...)
	site, other := must(f.Add(keys.Party{Name: "site"})), must(f.Add(keys.Party{Name: "other"}))
	before, dir, urls := brokerKeys(f), t.TempDir(), f.Addresses()
	run := func(i int) *broker.Broker {
		return start(t, broker.Options{Name: fmt.Sprint("b", i), Port: port[i], StoreDir: filepath.Join(dir, fmt.Sprint(i)), Keys: before,
			Cluster: broker.Cluster{Name: "c", Size: 3, Port: port[3+i], Routes: address[3:]}})
	}
	noError(t, f.Revoke("site"))
	_, err := f.Publish(t.Context(), nil)
	wantError(t, err, "no broker has confirmed")

	brokers := []*broker.Broker{run(0), run(1)}
	_, ended, err := connect(t, site, urls[1])
	noError(t, err)
	bystander, _, err := connect(t, other, urls[1])
	noError(t, err)
	if missed := must(f.Publish(t.Context(), nil)); len(missed) != 1 || !strings.Contains(missed[0].Error(), urls[2]) || f.Unsent() {
		t.Errorf("brokers that missed the revocation: %v", missed)
	}
	awaitEnd(t, ended)
	noError(t, bystander.FlushTimeout(patience))
	brokers = append(brokers, run(2))
	await(t, "the late broker refuses the file", func() bool { return refused(t, site, urls[2]) })
	for _, b := range brokers {
		noError(t, b.Close())
	}
	for i, url := range urls {
		alone := run(i)
		if !refused(t, site, url) || refused(t, other, url) {
			t.Errorf("broker %d has forgotten who is revoked", i)
		}
		noError(t, alone.Close())
	}
}

// A keys folder from a backup does not undo the revocations since.
func TestRevocationFromOldFolder(t *testing.T) {
	t.Parallel()
	f, b := single(t)
	first, second := must(f.Add(keys.Party{Name: "first"})), must(f.Add(keys.Party{Name: "second"}))
	backup := filepath.Join(t.TempDir(), "keys")
	noError(t, os.CopyFS(backup, os.DirFS(filepath.Dir(first.Path))))
	old := must(keys.Open(backup))
	defer old.Close()
	noError(t, errors.Join(f.Revoke("first"), old.Revoke("second")))
	must(f.Publish(t.Context(), nil))
	must(old.Publish(t.Context(), nil))
	if !refused(t, first, b.URL()) || !refused(t, second, b.URL()) {
		t.Error("a revoked file works")
	}
}

// Routes admit only the holders of the brokers' certificate.
func TestRoutesNeedTheCertificate(t *testing.T) {
	t.Parallel()
	port, address := ports.Free(t, 1)
	f, _ := create(t, "127.0.0.1")
	other, _ := create(t, "127.0.0.1")
	log, own := make(logLines, 100), brokerKeys(f)
	start(t, broker.Options{Name: "b", Keys: own, Logger: log.logger(), Cluster: broker.Cluster{Name: "c", Size: 3, Port: port[0]}})
	for name, shown := range map[string][]tls.Certificate{"own": {own.Certificate}, "none": nil, "other": {brokerKeys(other).Certificate}} {
		config := own.RouteTLS()
		config.Certificates = shown
		conn := must(tls.Dial("tcp", address[0], config))
		if _, err := io.ReadFull(conn, make([]byte, len("INFO"))); (err == nil) != (name == "own") {
			t.Errorf("certificate %s: %v", name, err)
		}
		conn.Close()
	}
	log.await(t, "need the same --keys")
}

func TestStoreOfOtherKeys(t *testing.T) {
	t.Parallel()
	f, _ := create(t, "127.0.0.1")
	other, _ := create(t, "127.0.0.1")
	kinds := []*keys.Broker{nil, brokerKeys(f), brokerKeys(other)}
	for _, was := range kinds[1:2] {
		dir := t.TempDir()
		noError(t, start(t, broker.Options{StoreDir: dir, Keys: was}).Close())
		before := contents(t, dir)
		for _, is := range kinds {
			if is == was {
				continue
			}
			_, err := broker.Start(broker.Options{StoreDir: dir, Keys: is})
			if wantError(t, err, "run tributary stop"); !errors.Is(err, broker.ErrOtherKeys) || !maps.EqualFunc(before, contents(t, dir), bytes.Equal) {
				t.Errorf("%v; or the store has changed", err)
			}
		}
		start(t, broker.Options{StoreDir: dir, Keys: was})
	}
	_, err := broker.Start(broker.Options{Keys: kinds[1], Token: "secret"})
	wantError(t, err, "either --keys or a token")
}

// The code of a stock nats-server runs nats.conf, with JetStream and revocation.
func TestStockServer(t *testing.T) {
	_, address := ports.Free(t, 1)
	f, dir := create(t, address...)
	t.Chdir(t.TempDir())
	o := must(server.ProcessConfigFile(filepath.Join(dir, "nats.conf")))
	o.Host, o.NoSigs = "127.0.0.1", true
	s := must(server.NewServer(o))
	s.Start()
	defer s.WaitForShutdown()
	defer s.Shutdown()
	c := must(comm.DialNATS(t.Context(), comm.Options{Creds: f.Path(keys.Operator), Wait: patience}))
	defer c.Close()
	must(must(jetstream.New(comm.Raw(c))).CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b"}))
	_, ended, err := connect(t, must(f.Add(keys.Party{Name: "site"})), s.ClientURL())
	noError(t, errors.Join(err, f.Revoke("site")))
	must(f.Publish(t.Context(), nil))
	awaitEnd(t, ended)
}

// The watchdog of a client probes a WebSocket port with a request that must be answered, and must not fill the log.
func TestWebSocketPortAnswersProbes(t *testing.T) {
	t.Parallel()
	f, _ := create(t, "127.0.0.1")
	log := make(logLines, 100)
	b := start(t, broker.Options{Keys: brokerKeys(f), WebSocket: -1, Logger: log.logger()})
	conn := must(net.Dial("tcp", strings.TrimPrefix(b.WebSocketURL(), "wss://")))
	defer conn.Close()
	must(conn.Write([]byte("GET / HTTP/1.0\r\n\r\n")))
	if answer, _ := io.ReadAll(conn); len(answer) == 0 || len(log) > 0 {
		t.Errorf("answer %q, %d lines in the log", answer, len(log))
	}
}
