package comm_test

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"tributary/comm"
	"tributary/comm/broker"
)

// TestWebSocketUsesTheProxy dials a name that only the proxy can resolve.
func TestWebSocketUsesTheProxy(t *testing.T) {
	b, err := broker.Start(broker.Options{StoreDir: t.TempDir(), WebSocket: -1})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Proxy-Authorization") != "Basic c2l0ZTpzZWNyZXQ=" {
			w.WriteHeader(http.StatusProxyAuthRequired)
			return
		}
		if r.Method != http.MethodConnect || r.Host != "broker.test:443" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		upstream, err := net.Dial("tcp", strings.TrimPrefix(b.WebSocketURL(), "ws://"))
		if err != nil {
			t.Error(err)
			return
		}
		client, _, _ := http.NewResponseController(w).Hijack()
		io.WriteString(client, "HTTP/1.1 200 OK\r\n\r\n")
		go func() { io.Copy(upstream, client); upstream.Close() }()
		io.Copy(client, upstream)
		client.Close()
	}))
	defer proxy.Close()
	t.Setenv("NO_PROXY", "other.test")
	at := proxy.Listener.Addr().String()
	for _, c := range []struct{ proxy, url, want string }{
		{"http://site:secret@" + at, "ws://broker.test:443", ""},
		{"http://" + at, "ws://broker.test:443", "wants a user and password"},
		{"http://site:secret@" + at, "ws://broker.test:444", "403"},
		{"socks5://" + at, "ws://broker.test:443", "no HTTP proxy"},
		{"http://" + at, b.WebSocketURL(), ""}, // Loopback addresses use no proxy.
	} {
		t.Setenv("HTTPS_PROXY", c.proxy)
		conn, err := comm.DialNATS(t.Context(), comm.Options{URL: c.url})
		if err == nil {
			err = conn.Flush(t.Context())
			conn.Close()
		}
		if (err == nil) != (c.want == "") || err != nil && (!strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "secret")) {
			t.Errorf("%s through %s: %v, want %q", c.url, c.proxy, err, c.want)
		}
	}
}
