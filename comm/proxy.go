package comm

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/nats-io/nats.go"
	"golang.org/x/net/http/httpproxy"

	"tributary/comm/credentials"
	"tributary/internal/base/dialer"
)

// WebSocketProxy returns the HTTP proxy through which a WebSocket connection reaches the broker at HOST:PORT, or nil. It
// follows HTTPS_PROXY and NO_PROXY. Loopback addresses use no proxy.
func WebSocketProxy(address string) (*url.URL, error) {
	proxy, err := httpproxy.FromEnvironment().ProxyFunc()(&url.URL{Scheme: "https", Host: address})
	if err != nil || proxy == nil {
		return nil, err
	}
	port := map[string]string{"http": "80", "https": "443"}[proxy.Scheme]
	if port == "" {
		return nil, errors.New("HTTPS_PROXY names no HTTP proxy: want http://HOST:PORT or https://HOST:PORT, or list the broker in NO_PROXY")
	}
	proxy.Host = net.JoinHostPort(proxy.Hostname(), cmp.Or(proxy.Port(), port))
	return proxy, nil
}

// ProxyOptions returns the NATS options with which a connection to urls follows [WebSocketProxy]. [DialNATS] needs none.
func ProxyOptions(urls string) []nats.Option {
	return []nats.Option{nats.SetCustomDialer(&redialer{webSocket: credentials.IsWebSocket(urls)}), withOwnLookups}
}

// openTunnel is like [Tunnel] with the timeout of a dial, which begins once the proxy's address is known.
func openTunnel(proxy *url.URL, address string) (*socket, error) {
	dialer.Lookup(context.Background(), proxy.Hostname()) // Tunnel reports an error.
	ctx, cancel := context.WithTimeout(context.Background(), dialTimeout)
	defer cancel()
	conn, err := Tunnel(ctx, proxy, address)
	if err != nil {
		return nil, err
	}
	s := newSocket(conn, address)
	s.proxied = true
	return s, nil
}

// Tunnel asks an HTTP proxy to connect to address. The deadline of ctx limits the exchange with the proxy.
func Tunnel(ctx context.Context, proxy *url.URL, address string) (net.Conn, error) {
	dial := dialer.Dialer{}.Dial
	if proxy.Scheme == "https" {
		dial = dialTLS
	}
	conn, err := dial(ctx, proxy.Host)
	if err == nil {
		if err = requestTunnel(ctx, conn, proxy.User, address); err == nil {
			return conn, nil
		}
		conn.Close()
	}
	// The cause is not wrapped, because nats.go replaces a refused connection by an error that names no address.
	return nil, fmt.Errorf("the proxy %s of HTTPS_PROXY opens no connection to %s: %v", proxy.Host, address, err)
}

// dialTLS connects to HOST:PORT with TLS, and trusts the system's certificate authorities.
func dialTLS(ctx context.Context, address string) (net.Conn, error) {
	conn, err := dialer.Dialer{}.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	host, _, _ := net.SplitHostPort(address) // A malformed address has failed already.
	secure := tls.Client(conn, &tls.Config{ServerName: host})
	if err := secure.HandshakeContext(ctx); err != nil {
		conn.Close()
		return nil, err
	}
	return secure, nil
}

func requestTunnel(ctx context.Context, conn net.Conn, user *url.Userinfo, address string) error {
	request := &http.Request{Method: http.MethodConnect, URL: &url.URL{Opaque: address}, Host: address, Header: http.Header{}}
	if password, _ := user.Password(); user != nil {
		request.Header.Set("Proxy-Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(user.Username()+":"+password)))
	}
	deadline, _ := ctx.Deadline()
	if err := cmp.Or(conn.SetDeadline(deadline), request.Write(conn)); err != nil {
		return err
	}
	// The buffer takes nothing from the broker, because a WebSocket client speaks first.
	response, err := http.ReadResponse(bufio.NewReader(conn), request)
	switch {
	case err != nil:
		return err
	case response.StatusCode == http.StatusProxyAuthRequired || response.StatusCode == http.StatusUnauthorized:
		return errors.New("it wants a user and password: write them as http://USER:PASSWORD@HOST:PORT")
	case response.StatusCode/100 != 2:
		return fmt.Errorf("it answers %.60q: check that the broker runs and that the proxy allows its port, as most do for 443", response.Status)
	}
	return conn.SetDeadline(time.Time{})
}
