package guard

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"syscall"
	"time"
)

// ErrOpen means that other machines could reach what has no token of its own.
var ErrOpen = errors.New("other machines can reach this address: set a token with --http-token TOKEN or @FILE, or listen on 127.0.0.1")

// Listen listens on HOST:PORT or, if the port is taken, on one of the following ports, trying at most more of them. A
// non-loopback address requires a token; on loopback, Listen generates one if token is empty.
func Listen(address string, more int, token string) (net.Listener, string, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, "", fmt.Errorf("http: %q is not HOST:PORT", address)
	}
	n, err := strconv.Atoi(port)
	if err != nil || n < 0 || n > 65535 {
		return nil, "", fmt.Errorf("http: %q has no port from 0 to 65535", address)
	}
	l, err := net.Listen("tcp", address)
	for i := 1; i <= more && n != 0 && n+i <= 65535 && errors.Is(err, syscall.EADDRINUSE); i++ {
		l, err = net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(n+i)))
	}
	if err != nil {
		return nil, "", fmt.Errorf("http: %w", err)
	}
	if token == "" {
		if a, ok := l.Addr().(*net.TCPAddr); !ok || !a.IP.IsLoopback() {
			return nil, "", errors.Join(fmt.Errorf("http: %s: %w", address, ErrOpen), l.Close())
		}
		token = rand.Text()
	}
	return l, token, nil
}

// Address is where a browser on this machine finds what is served on l; the token is
// part of it unless it is empty.
func Address(l net.Listener, token string) string {
	host, port, _ := net.SplitHostPort(l.Addr().String()) // it is one
	if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
		host = "127.0.0.1"
	}
	u := url.URL{Scheme: "http", Host: net.JoinHostPort(host, port), Path: "/"}
	if _, ok := l.(tlsListener); ok {
		u.Scheme = "https"
	}
	if token != "" {
		u.RawQuery = url.Values{"token": {token}}.Encode()
	}
	return u.String()
}

// Limits of a server, against those that ask slowly or too much.
const (
	headTimeout = 5 * time.Second
	idleTimeout = time.Minute
	maxHead     = 16 << 10
	lastWords   = time.Second // for answers under way when the server ends
)

// Serve answers on l with h behind the guard until ctx ends; with it ends the context of
// every request. Answers have no time limit of their own: a stream goes on.
func (g *Guard) Serve(ctx context.Context, l net.Listener, h http.Handler, log *slog.Logger) error {
	s := &http.Server{
		Handler: g.Wrap(h), ReadHeaderTimeout: headTimeout, IdleTimeout: idleTimeout, MaxHeaderBytes: maxHead,
		ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug), BaseContext: func(net.Listener) context.Context { return ctx },
	}
	ended := make(chan struct{})
	defer context.AfterFunc(ctx, func() {
		defer close(ended)
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastWords)
		defer cancel()
		if s.Shutdown(last) != nil {
			s.Close() // what is left are clients that do not listen
		}
	})()
	if err := s.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("http: %w", err)
	}
	<-ended
	return nil
}
