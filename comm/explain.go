package comm

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/comm/credentials"
)

// ErrTLS is wrapped by the error of [DialNATS] if only one side uses TLS, or the client cannot trust the broker's
// certificate. Retrying does not help.
var ErrTLS = errors.New("TLS with the broker failed")

// errWantsTLS means that a port expects a TLS handshake before it sends anything. A NATS port sends its greeting first.
var errWantsTLS = errors.New("the port expects TLS first")

// explained is an error whose text for users replaces the texts of its causes.
type explained struct {
	text   string
	causes []error
}

func (e *explained) Error() string   { return e.text }
func (e *explained) Unwrap() []error { return e.causes }

// explain returns an error that says why a broker and this client cannot connect and what to do, or nil if err may be
// temporary. where is empty or " at ADDRESS", and file may be nil.
func explain(err error, where string, file *credentials.File) error {
	if refuses(err) {
		return fmt.Errorf("the broker%s refuses this client: %w; %s", where, err, whyRefused(err, file))
	}
	if text := tlsProblem(err, file); text != "" {
		return &explained{"the broker" + where + " " + text, []error{ErrTLS, err}}
	}
	return nil
}

// whyRefused returns the likely reason for which a broker has rejected the credentials. Brokers tell it only to clients
// that were connected.
func whyRefused(err error, file *credentials.File) string {
	if file == nil {
		return "check --token, --creds, --nkey or the password in --nats; a broker that was started without them admits only its own Unix user, on its own address"
	}
	if fresh, err := credentials.Read(file.Path); err == nil { // the connection uses a renewed file
		file = fresh
	}
	const renew = "ask an administrator for a new file"
	switch {
	case errors.Is(err, nats.ErrAuthRevoked):
		return fmt.Sprintf("the credentials in %s were revoked: %s", file.Path, renew)
	case !file.Expires.IsZero() && (time.Now().After(file.Expires) || errors.Is(err, nats.ErrAuthExpired)):
		return fmt.Sprintf("the credentials in %s expired at %s: %s", file.Path, credentials.FormatTime(file.Expires), renew)
	case file.Authority != nil && !file.Proxy: // the broker's certificate has shown that it is the file's cluster
		return fmt.Sprintf("the credentials in %s were most likely revoked: %s", file.Path, renew)
	}
	return fmt.Sprintf("the credentials in %s were most likely revoked, or belong to another cluster: %s", file.Path, renew)
}

// tlsProblem returns the rest of a sentence that begins with "the broker", or "" if err is not a lasting problem with TLS.
func tlsProblem(err error, file *credentials.File) string {
	var record tls.RecordHeaderError
	var certificate *tls.CertificateVerificationError
	isRecord := errors.As(err, &record)
	switch {
	case errors.Is(err, errWantsTLS):
		return "expects TLS on this port, as on a WebSocket port or a proxy, and this client began in plain text: use the address wss://HOST:PORT"
	case isRecord && string(record.RecordHeader[:]) == "INFO ":
		return "has no WebSocket on this port: use the address tls://HOST:PORT, or the port of its --websocket"
	case isRecord || errors.Is(err, nats.ErrSecureConnWanted):
		return "has no TLS, which this client requires: start it with --keys DIR/broker, or use a plain address without --creds and --ca"
	case errors.As(err, &certificate) && len(certificate.UnverifiedCertificates) > 0:
		return certificateProblem(certificate.Err, certificate.UnverifiedCertificates[0], file)
	}
	return ""
}

func certificateProblem(err error, leaf *x509.Certificate, file *credentials.File) string {
	now, fromKeys, pinned := time.Now(), leaf.Subject.CommonName == credentials.BrokerName, file != nil && file.Authority != nil
	clock := "this machine's clock shows " + credentials.FormatTime(now)
	switch {
	case now.Before(leaf.NotBefore):
		return fmt.Sprintf("has a certificate that is not valid before %s, and %s: set the clock", credentials.FormatTime(leaf.NotBefore), clock)
	case now.After(leaf.NotAfter):
		return fmt.Sprintf("has a certificate that expired at %s, and %s: set the clock, or renew it (tributary keys DIR --add broker --renew)",
			credentials.FormatTime(leaf.NotAfter), clock)
	case fromKeys && !pinned:
		return "uses TLS and admits only holders of a credentials file: add --creds FILE, which tributary keys DIR --add NAME creates"
	case pinned && file.Proxy:
		return fmt.Sprintf("has a certificate that this machine does not trust (%v): %s expects a proxy with a certificate for its host name", err, file.Path)
	case fromKeys:
		return fmt.Sprintf("belongs to another cluster than %s, whose authority did not sign its certificate: use that cluster's file, or another address",
			file.Path)
	case pinned:
		return fmt.Sprintf("has an unknown certificate, of %.80q, which the authority in %s did not sign: check the address; "+
			"a proxy that terminates TLS needs files from tributary keys --proxy", leaf.Subject.String(), file.Path)
	}
	return fmt.Sprintf("has an unknown certificate (%v): name its authority with --ca FILE, and dial a name that the certificate lists", err)
}

// greetingWait is how long a port may be silent before the client tests whether it expects TLS.
const greetingWait = time.Second

// attempt connects once. It returns errWantsTLS if the client began in plain text at a port that expects TLS.
// timeouts is the number of earlier attempts that timed out. Each doubles the time that a busy broker gets to answer,
// within the time left. After a timeout only every fourth attempt tests for TLS, because that costs the broker another
// connection. earlier is the number of all earlier attempts.
func (o *Options) attempt(ctx context.Context, url string, earlier, timeouts int, left time.Duration) (*nats.Conn, error) {
	dialer := &redialer{find: o.Find, webSocket: credentials.IsWebSocket(url), sendsOwnToken: !hasLogin(url), records: o.Records}
	patience := max(dialTimeout, min(dialTimeout<<min(timeouts, 3), left))
	opts := slices.Concat(ConnOptions(o.Name), []nats.Option{nats.Timeout(patience), nats.SetCustomDialer(dialer)}, o.Extra)
	if o.Find != nil {
		opts = append(opts, nats.SetCustomDialer(dialer), nats.IgnoreDiscoveredServers())
		dialer.prefers.Store(earlier == 0) // The preferred broker may be down, so later attempts take any.
	}
	opts = append(opts, withOwnLookups, withoutFixedTimeouts, withOwnToken)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	testsTLS := timeouts == 0 || earlier%4 == 0
	defer time.AfterFunc(greetingWait, func() {
		if s := dialer.current.Load(); s != nil && testsTLS && !credentials.IsWebSocket(url) && s.received.Load() == 0 && expectsTLS(ctx, s.address) {
			cancel(errWantsTLS)
		}
	}).Stop()
	nc, err := connect(ctx, url, opts)
	if err == nil {
		if patience > dialTimeout && nc.Opts.Timeout == patience {
			nc.Opts.Timeout = dialTimeout // for reconnecting, which must soon try another broker
		}
		return nc, nil
	}
	s := dialer.current.Load()
	if s != nil && s.proxied {
		return nil, err // The test for TLS would bypass the proxy.
	}
	if errors.Is(context.Cause(ctx), errWantsTLS) || s != nil && strings.HasPrefix(url, "ws://") && explain(err, "", nil) == nil && expectsTLS(ctx, s.address) {
		return nil, errWantsTLS
	}
	return nil, err
}

// expectsTLS reports whether the port at address answers a TLS handshake with a certificate.
func expectsTLS(ctx context.Context, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := dialTLS(ctx, address)
	if err == nil {
		conn.Close()
	}
	return err == nil || errors.As(err, new(*tls.CertificateVerificationError))
}

// firstRefusal tries each of several brokers, and returns the first lasting error, or nil. nats.go reports only the error
// of the broker that it tried last, which may be one that is down.
func (o *Options) firstRefusal(ctx context.Context, urls []string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan error, len(urls))
	for _, url := range urls {
		go func() {
			nc, err := o.attempt(ctx, url, 0, 0, 0)
			nc.Close() // nc may be nil
			results <- err
		}()
	}
	for range urls {
		if err := <-results; err == nil || explain(err, "", nil) != nil {
			return err
		}
	}
	return nil
}

// reportTLS logs the cause if reconnecting fails because of TLS, as when the broker has restarted with other keys.
// nats.go has no callback for that. It returns after logging, or when the connection is restored or closed.
func (c *natsConn) reportTLS() {
	for c.nc.IsReconnecting() {
		if problem := tlsProblem(c.nc.LastError(), c.creds); problem != "" {
			c.log.Error("cannot reconnect: the broker "+problem, "url", c.url)
			return
		}
		select {
		case <-c.closed:
			return
		case <-time.After(retryEvery):
		}
	}
}
