package guard

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

const token = "secret-1"

func ask(t *testing.T, method, target, host string, head ...string) *httptest.ResponseRecorder {
	t.Helper()
	g := &Guard{Token: token, Hosts: []string{"Lab.example"}}
	r := httptest.NewRequest(method, target, nil)
	r.Host = host
	for i := 0; i < len(head); i += 2 {
		r.Header.Add(head[i], head[i+1])
	}
	w := httptest.NewRecorder()
	g.Wrap(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, "inside") })).ServeHTTP(w, r)
	if (w.Body.String() == "inside") != (w.Code == http.StatusOK) {
		t.Errorf("%s %s: %d and %q", method, target, w.Code, w.Body)
	}
	return w
}

func TestGuard(t *testing.T) {
	pass := (&Guard{Token: token}).pass()
	bearer := []string{"Authorization", "Bearer " + token}
	cookie := []string{"Cookie", "tributary_8470=" + pass}
	with := func(a []string, b ...string) []string { return append(append([]string{}, a...), b...) }
	for _, c := range []struct {
		name, method, host string
		head               []string
		code               int
	}{
		{"no token", "GET", "127.0.0.1:8470", nil, 401},
		{"bearer", "GET", "127.0.0.1:8470", bearer, 200},
		{"bearer under any name", "GET", "ps-1.cluster:8470", bearer, 200},
		{"wrong bearer", "GET", "127.0.0.1:8470", []string{"Authorization", "Bearer secret-2"}, 401},
		{"wrong bearer and a cookie", "GET", "127.0.0.1:8470", with(cookie, "Authorization", "Bearer x"), 401},
		{"cookie", "GET", "127.0.0.1:8470", cookie, 200},
		{"cookie, IPv6", "HEAD", "[::1]:8470", cookie, 200},
		{"cookie, localhost", "GET", "LOCALHOST:8470", cookie, 200},
		{"cookie, a name of ours", "GET", "lab.example:8470", cookie, 200},
		{"a name that suddenly means this machine", "GET", "evil.example:8470", cookie, 403},
		{"the cookie of another port", "GET", "127.0.0.1:8471", cookie, 401},
		{"the token as a cookie", "GET", "127.0.0.1:8470", []string{"Cookie", "tributary_8470=" + token}, 401},
		{"a cookie as a bearer", "GET", "127.0.0.1:8470", []string{"Authorization", "Bearer " + pass}, 401},
		{"a link on another site", "GET", "127.0.0.1:8470", with(cookie, "Sec-Fetch-Site", "cross-site", "Sec-Fetch-Mode", "navigate", "Sec-Fetch-Dest", "document"), 200},
		{"a frame on another site", "GET", "127.0.0.1:8470", with(cookie, "Sec-Fetch-Site", "cross-site", "Sec-Fetch-Mode", "navigate", "Sec-Fetch-Dest", "iframe"), 403},
		{"a fetch from another port", "GET", "127.0.0.1:8470", with(cookie, "Sec-Fetch-Site", "same-site", "Sec-Fetch-Mode", "no-cors"), 403},
		{"an origin elsewhere", "GET", "127.0.0.1:8470", with(cookie, "Origin", "http://127.0.0.1:3000"), 403},
		{"our own origin", "GET", "127.0.0.1:8470", with(cookie, "Origin", "http://127.0.0.1:8470", "Sec-Fetch-Site", "same-origin"), 200},
		{"POST", "POST", "127.0.0.1:8470", bearer, 405},
		{"OPTIONS", "OPTIONS", "127.0.0.1:8470", bearer, 405},
	} {
		w := ask(t, c.method, "/x", c.host, c.head...)
		if w.Code != c.code {
			t.Errorf("%s: %d %s, want %d", c.name, w.Code, w.Body, c.code)
		}
		if !strings.Contains(w.Header().Get("Content-Security-Policy"), "default-src 'none'") {
			t.Errorf("%s: no policy", c.name)
		}
	}
}

// The token comes once in the address and is gone from it at once; the way back never
// leads to another server.
func TestTokenInAddress(t *testing.T) {
	for target, want := range map[string]string{
		"/?token=" + token:                   "/",
		"/job/a%20b?token=" + token + "&x=1": "/job/a%20b?x=1",
		"//evil.example/?token=" + token:     "/evil.example/",
		`/%5Cevil.example?token=` + token:    "/evil.example",
	} {
		w := ask(t, "GET", target, "127.0.0.1:8470")
		if got := w.Header().Get("Location"); w.Code != http.StatusSeeOther || got != want {
			t.Errorf("%s: %d to %q, want %q", target, w.Code, got, want)
		}
		c := w.Result().Cookies()
		if len(c) != 1 || c[0].Name != "tributary_8470" || !c[0].HttpOnly || c[0].SameSite != http.SameSiteLaxMode || strings.Contains(c[0].Value, token) {
			t.Fatalf("%s: cookies %+v", target, c)
		}
		if w := ask(t, "GET", "/", "127.0.0.1:8470", "Cookie", c[0].String()); w.Code != http.StatusOK {
			t.Errorf("%s: the cookie gives %d", target, w.Code)
		}
	}
	if w := ask(t, "GET", "/", "127.0.0.1:8470", "Cookie", "tributary_8470=old"); !strings.Contains(w.Body.String(), "restart") {
		t.Errorf("the cookie of an earlier start gives %q", w.Body)
	}
	if w := ask(t, "GET", "/?token=wrong", "127.0.0.1:8470"); w.Code != http.StatusUnauthorized || len(w.Result().Cookies()) != 0 {
		t.Errorf("a wrong token gives %d and %v", w.Code, w.Result().Cookies())
	}
}

func TestListen(t *testing.T) {
	l, made, err := Listen("127.0.0.1:0", 0, "")
	if err != nil || len(made) < 20 {
		t.Fatalf("token %q, %v", made, err)
	}
	defer l.Close()
	next, _, err := Listen(l.Addr().String(), 20, "")
	if err != nil {
		t.Fatalf("the next free port: %v", err)
	}
	defer next.Close()
	if _, _, err := Listen(l.Addr().String(), 0, ""); err == nil {
		t.Error("a port that is taken was opened")
	}
	for _, address := range []string{":0", "0.0.0.0:0"} {
		if _, _, err := Listen(address, 0, ""); !errors.Is(err, ErrOpen) {
			t.Errorf("%s without a token: %v", address, err)
		}
		l, got, err := Listen(address, 0, token)
		if err != nil || got != token {
			t.Fatalf("%s with a token: %q, %v", address, got, err)
		}
		if a := Address(l, token); !strings.HasPrefix(a, "http://127.0.0.1:") || !strings.HasSuffix(a, "/?token="+token) {
			t.Errorf("%s is found at %s", address, a)
		}
		l.Close()
	}
	for _, address := range []string{"", "8470", "127.0.0.1", "127.0.0.1:x", "127.0.0.1:70000", "nobody.invalid:1"} {
		if _, _, err := Listen(address, 1, token); err == nil {
			t.Errorf("%q was opened", address)
		}
	}
}

// A stream ends with the server, which waits for it.
func TestServe(t *testing.T) {
	l, made, err := Listen("127.0.0.1:0", 0, "")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	closed := make(chan struct{})
	go func() {
		done <- (&Guard{Token: made}).Serve(ctx, l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			io.WriteString(w, "one")
			w.(http.Flusher).Flush()
			<-r.Context().Done()
			close(closed)
		}), slog.New(slog.DiscardHandler))
	}()
	r, err := http.NewRequest("GET", "http://"+l.Addr().String(), nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Authorization", "Bearer "+made)
	answer, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	if _, err := io.ReadFull(answer.Body, make([]byte, 3)); err != nil {
		t.Fatal(err)
	}
	cancel()
	<-closed
	if err := <-done; err != nil {
		t.Error(err)
	}
	if c, err := net.Dial("tcp", l.Addr().String()); err == nil {
		c.Close()
		t.Error("it still listens")
	}
}
