package cli

import (
	"context"
	"errors"
	"log/slog"
	"strings"

	"tributary/comm"
	"tributary/comm/direct"
	"tributary/internal/core/login"
)

// Direct holds the flags that select the transport between workers and parameter servers. Workers and servers both
// accept them, so that one environment variable can configure all processes.
type Direct struct {
	Direct string `help:"Connection between workers and parameter servers: shared memory on one host and TCP otherwise, TCP always, or (off) through the broker." enum:"shared,tcp,off" default:"shared" placeholder:"shared|tcp|off"`
	Trust

	launcherLog string // the log file of a launcher that holds the worker itself
}

// Connect is [Broker.Connect] for a worker. Unless --direct is off, it also routes tensors directly to the servers.
func (d Direct) Connect(ctx context.Context, b Broker, name string, log *slog.Logger) (*Link, error) {
	l, err := b.Connect(ctx, name, d.connectionLog(log))
	if err != nil || d.Direct == "off" {
		return l, err
	}
	who, err := d.client(l, b, name)
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	d.WarnOfTrust(log)
	l.Data = direct.NewRouter(l.Data, who, log)
	return l, nil
}

func (d Direct) client(l *Link, b Broker, name string) (direct.Client, error) {
	who, err := b.login().Direct()
	return direct.Client{Credentials: who, Name: name, TCP: d.Direct == "tcp", TLS: login.UsesTLS(l.Control), TrustedNetwork: d.TrustedNetwork}, err
}

// Dialer returns the function with which a server connects to another server without going through the broker. If that
// function's token is empty, the server authenticates with its broker credentials.
func (d Direct) Dialer(l *Link, b Broker, name string) func(ctx context.Context, address, job, token string) (comm.Conn, error) {
	who, err := d.client(l, b, name) // Read the TLS setting now, while the link is connected to the broker.
	return func(ctx context.Context, address, job, token string) (comm.Conn, error) {
		if err != nil {
			return nil, err
		}
		conn, err := direct.Dial(ctx, address, who.AsServer(job, token))
		if err != nil {
			return nil, err
		}
		return conn, nil
	}
}

// allowed checks whether a client that connects directly to this server may publish to subject (or subscribe, if
// publish is false). It permits the subjects that workers use, and those on which servers exchange checkpoint files and
// replication streams. The endpoint separately restricts a worker's access token to that worker's own subjects.
func allowed(publish bool, subject string) error {
	if comm.MatchesAny([]string{comm.FilesSubject("*", "*", "*"), comm.StreamsSubject("*", "*", "*")}, subject) && !strings.ContainsAny(subject, "*>") {
		return nil
	}
	return comm.WorkerMay(publish, subject)
}

// Listen opens an endpoint at addr through which workers reach this server without the broker, and makes l.Data use
// that endpoint too. It returns the address to which workers connect.
func (l *Link) Listen(addr string, b Broker, t Trust, log *slog.Logger) (e *direct.Endpoint, address string, err error) {
	host := ""
	if ip, err := l.NATS().GetClientIP(); err == nil { // Other machines can probably reach the address that the broker sees.
		host = ip.String()
	}
	o := direct.EndpointOptions{Closed: true, Allow: allowed, Connected: l.Data.Connected, Logger: log, TrustedNetwork: t.TrustedNetwork}
	if o.Credentials, err = b.login().Direct(); err != nil {
		return nil, "", err
	}
	if login.UsesTLS(l.Control) {
		if o.Certificate, err = direct.NewCertificate(host); err != nil {
			return nil, "", err
		}
	}
	inside := comm.NewMemory()
	if e, err = direct.Listen(addr, inside, o); err != nil {
		return nil, "", err
	}
	l.Data = direct.NewServerConn(l.Data, inside)
	return e, e.Address(host), nil
}
