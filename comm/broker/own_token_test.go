package broker

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/comm"
	"tributary/internal/base/loopback"
	"tributary/internal/test/ports"
)

func dialError(t *testing.T, o comm.Options) error {
	conn, err := comm.DialNATS(t.Context(), o)
	if err != nil {
		return err
	}
	return conn.Close()
}

func TestOwnTokenIsSentOnlyWithoutAnotherCredential(t *testing.T) {
	t.Setenv("XDG_STATE_HOME", t.TempDir())
	b := start(t, Options{OwnToken: TokenOfUser, WebSocket: -1})
	for _, url := range []string{b.URL(), b.WebSocketURL(), strings.Replace(b.URL(), "127.0.0.1", "localhost", 1)} {
		if err := dialError(t, comm.Options{URL: url, Wait: time.Minute}); err != nil {
			t.Errorf("%s: %v", url, err)
		}
	}
	for name, o := range map[string]comm.Options{
		"token":    {URL: b.URL(), Extra: []nats.Option{nats.Token("other")}},
		"password": {URL: b.URL(), Extra: []nats.Option{nats.UserInfo("u", "p")}},
		"address":  {URL: strings.Replace(b.URL(), "//", "//other@", 1)},
	} {
		if o.Wait = time.Minute; !errors.Is(dialError(t, o), nats.ErrAuthorization) {
			t.Errorf("a client with another credential in its %s was not refused", name)
		}
	}
}

func TestRunNeedsNoHome(t *testing.T) {
	file, store := filepath.Join(t.TempDir(), "file"), t.TempDir()
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("XDG_STATE_HOME", file)
	if _, err := Start(Options{OwnToken: TokenOfUser}); err == nil || !strings.Contains(err.Error(), "XDG_STATE_HOME") {
		t.Errorf("got %v, want advice on the user's folder", err)
	}
	b := start(t, Options{OwnToken: TokenOfRun, StoreDir: store})
	if err := dialError(t, comm.Options{URL: b.URL(), Wait: time.Minute}); !errors.Is(err, nats.ErrAuthorization) {
		t.Errorf("without the run's folder: got %v, want a refusal", err)
	}
	if err := dialError(t, comm.Options{URL: b.URL(), Wait: time.Minute, Records: Records(store)}); err != nil {
		t.Error(err)
	}
}

// A client starts before its broker, and outlives it. The next owner of the port gets no token, and the next broker
// gets its own.
func TestEveryAttemptLooksForTheToken(t *testing.T) {
	t.Setenv("XDG_STATE_HOME", t.TempDir())
	port, address := ports.Free(t, 1)
	o := Options{OwnToken: TokenOfRun, Port: port[0]}
	var first *Broker
	states := make(chan bool, 100)
	conn, err := comm.DialNATS(t.Context(), comm.Options{URL: address[0], Wait: time.Minute, OnState: func(up bool) { states <- up },
		OnWait: func(string) {
			if first == nil {
				first = start(t, o)
			}
		}})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	first.Close()
	if hello := nextHello(t, address[0]); strings.Contains(hello, "auth_token") {
		t.Errorf("the next owner of the port got %s", hello)
	}
	start(t, o)
	for !<-states {
	}
}

// nextHello listens at address in place of a broker, and returns the CONNECT line of the first client.
func nextHello(t *testing.T, address string) string {
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for {
		client, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprint(client, `INFO {"auth_required":true,"max_payload":1048576}`+"\r\n")
		hello, err := bufio.NewReader(client).ReadString('\n')
		if client.Close(); err == nil {
			return hello
		}
	}
}

// Between a broker's first accepted connection and its record of the token, a refusal would end the client.
func TestClientWaitsForTheRecord(t *testing.T) {
	t.Setenv("XDG_STATE_HOME", t.TempDir())
	port, _ := ports.Free(t, 1)
	b := start(t, Options{OwnToken: TokenOfUser, Port: port[0]})
	b.records.withdraw()
	if err := dialError(t, comm.Options{URL: b.URL()}); !errors.Is(err, loopback.ErrNotReady) {
		t.Errorf("got %v, want %v", err, loopback.ErrNotReady)
	}
	if err := dialError(t, comm.Options{URL: b.URL(), Wait: time.Minute, OnWait: func(string) { b.publishToken() }}); err != nil {
		t.Error(err)
	}
}
