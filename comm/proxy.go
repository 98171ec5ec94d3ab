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
func ProxyOptions(urls string) []nats.Option { return (&redialer{}).options(urls) }

// options returns the NATS options that make d the dialer of a connection to urls.
func (d *redialer) options(urls string) []nats.Option {
	opts := []nats.Option{nats.SetCustomDialer(d)}
	if d.webSocket = credentials.IsWebSocket(urls); d.webSocket && httpproxy.FromEnvironment().HTTPSProxy != "" {
		opts = append(opts, nats.SkipHostLookup()) // Only the proxy may be able to resolve the name.
	}
	return opts
}

// open returns a TCP connection to address, or a tunnel to it if a proxy applies.
func (d *redialer) open(ctx context.Context, network, address string) (net.Conn, error) {
	if d.webSocket {
		if proxy, err := WebSocketProxy(address); err != nil {
			return nil, err
		} else if proxy != nil {
			return Tunnel(ctx, proxy, address)
		}
	}
	return new(net.Dialer).DialContext(ctx, network, address)
}

// Tunnel asks an HTTP proxy to connect to address. The deadline of ctx limits the exchange with the proxy.
func Tunnel(ctx context.Context, proxy *url.URL, address string) (net.Conn, error) {
	dial := new(net.Dialer).DialContext
	if proxy.Scheme == "https" {
		dial = new(tls.Dialer).DialContext
	}
	conn, err := dial(ctx, "tcp", proxy.Host)
	if err == nil {
		if err = requestTunnel(ctx, conn, proxy.User, address); err == nil {
			return conn, nil
		}
		conn.Close()
	}
	// The cause is not wrapped, because nats.go replaces a refused connection by an error that names no address.
	return nil, fmt.Errorf("the proxy %s of HTTPS_PROXY opens no connection to %s: %v", proxy.Host, address, err)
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
