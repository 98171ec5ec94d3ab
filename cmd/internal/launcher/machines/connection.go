package machines

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"syscall"
	"time"

	"tributary/comm/credentials"
)

// errClosedPort is wrapped by the error of a link if a machine's launcher answers, but another of its ports does not.
var errClosedPort = errors.New("is closed")

// connection carries the messages of one link, as lines of JSON.
type connection struct {
	peers  *Peers
	link   *link
	outbox <-chan message
}

// dial connects to the launcher on a host, whose other given ports must be open too.
func (c connection) dial(host string, probes []int) {
	conn, err := c.peers.dial(host, LauncherPort)
	if err != nil {
		c.end(err)
		return
	}
	c.run(tls.Client(conn, c.peers.tls.Load()), func() error { return c.peers.probe(host, probes) })
}

// filesProtocol is the name in the TLS handshake of a connection that fetches files. Links name no protocol.
const filesProtocol = "tributary-files"

func withFiles(config *tls.Config) *tls.Config {
	config = config.Clone()
	config.NextProtos = []string{filesProtocol}
	return config
}

// ServeFiles sets the function that serves the connections of [Peers.DialFiles]. They are closed when it returns, and when
// the exchange ends.
func (p *Peers) ServeFiles(serve func(net.Conn)) { p.files.Store(&serve) }

// DialFiles opens a second connection to the launcher on a host, with the same mutual TLS as the first.
func (p *Peers) DialFiles(host string) (net.Conn, error) {
	conn, err := p.dial(host, LauncherPort)
	if err != nil {
		return nil, err
	}
	return tls.Client(conn, withFiles(p.tls.Load())), nil
}

// answer serves a connection that another launcher has made.
func (p *Peers) answer(conn *tls.Conn) {
	defer conn.NetConn().Close()
	defer context.AfterFunc(p.life, func() { conn.NetConn().Close() })()
	ctx, cancel := context.WithTimeout(p.life, Silence)
	defer cancel()
	switch err := conn.HandshakeContext(ctx); {
	case err != nil:
	case conn.ConnectionState().NegotiatedProtocol != filesProtocol:
		var c connection
		p.call(func(a *agreement, now time.Duration) { c = p.newConnectionLocked(a.accept(now)) })
		p.tickSoon()
		c.run(conn, func() error { return nil })
	case p.files.Load() != nil:
		(*p.files.Load())(conn)
	}
}

// run passes messages on until the link ends. It calls check when the other launcher has answered.
func (c connection) run(conn *tls.Conn, check func() error) {
	defer conn.NetConn().Close()
	defer context.AfterFunc(c.peers.life, func() { conn.NetConn().Close() })()
	ctx, cancel := context.WithTimeout(c.peers.life, Silence)
	defer cancel()
	if err := conn.HandshakeContext(ctx); err != nil {
		c.end(err)
		return
	}
	c.peers.running.Go(func() { c.end(c.read(conn, check)) })
	c.write(conn)
}

func (c connection) end(why error) {
	c.peers.call(func(a *agreement, now time.Duration) { a.disconnect(c.link, why, now) })
	c.peers.tickSoon()
}

func (c connection) read(conn net.Conn, check func() error) error {
	in := json.NewDecoder(conn)
	m := message{Hello: &hello{}}
	err := in.Decode(m.Hello)
	if err == nil {
		err = check()
	}
	for err == nil {
		c.peers.call(func(a *agreement, now time.Duration) { a.receive(c.link, m, now) })
		if !m.isPing() {
			c.peers.tickSoon()
		}
		m = message{}
		err = in.Decode(&m)
	}
	return err
}

// write sends the outbox until it is closed. After an error the caller closes the connection, which read reports.
func (c connection) write(conn net.Conn) {
	for out := json.NewEncoder(conn); ; {
		select {
		case <-c.peers.life.Done():
			return
		case m, open := <-c.outbox:
			var line any = m
			if m.Hello != nil {
				line = m.Hello
			}
			if !open || conn.SetWriteDeadline(time.Now().Add(Silence)) != nil || out.Encode(line) != nil {
				return
			}
		}
	}
}

func (p *Peers) dial(host string, port int) (net.Conn, error) {
	return p.network.Dial(p.life, p.machine.address(host, port))
}

// probe returns an error if one of a host's ports is closed to this machine.
func (p *Peers) probe(host string, ports []int) error {
	for _, port := range ports {
		conn, err := p.dial(host, port)
		if err != nil {
			return fmt.Errorf("port %d of %s %w", p.machine.Port+port, host, errClosedPort)
		}
		conn.Close()
	}
	return nil
}

// explain puts the error of a connection to the launcher on the named machine into plain words.
func (m Machine) explain(name string, err error) error {
	switch {
	case errors.As(err, new(*net.DNSError)):
		return fmt.Errorf("the name %s does not resolve", name)
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return fmt.Errorf("%s has other keys, or serves another run: all machines need a copy of one folder of keys", name)
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET):
		return fmt.Errorf("%s does not have the keys yet", name)
	case errors.As(err, new(*net.OpError)), os.IsTimeout(err):
		return fmt.Errorf("port %d of %s does not answer", m.Port+LauncherPort, name)
	}
	return err
}

// KeyHolder returns the place of another machine near the start of the list whose launcher has keys, or -1.
func (p *Peers) KeyHolder() int {
	others := min(maxBrokers, len(p.machine.List)) - 1
	found := make(chan int, others)
	for place := 1; place <= others; place++ {
		p.running.Go(func() {
			if p.showsCertificate(place) {
				found <- place
			} else {
				found <- -1
			}
		})
	}
	holder := -1
	for range others {
		holder = max(holder, <-found)
	}
	return holder
}

func (p *Peers) showsCertificate(place int) bool {
	conn, err := p.dial(p.machine.List[place], LauncherPort)
	if err != nil {
		return false
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(p.life, Silence)
	defer cancel()
	trustsNobody := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: credentials.BrokerName}
	return errors.As(tls.Client(conn, trustsNobody).HandshakeContext(ctx), new(*tls.CertificateVerificationError))
}
