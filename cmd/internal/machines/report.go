package machines

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
	"time"

	"tributary/cluster/admin"
	"tributary/comm/credentials"
)

const dialTimeout = 2 * time.Second

// ErrClosedPort is wrapped by [Peers.Unreached] if a machine's launcher answers, but another of its ports does not.
var ErrClosedPort = errors.New("is closed")

// keepReporting reports to the relay at a place until the exchange ends, and connects again after any error.
func (p *Peers) keepReporting(place int) {
	for {
		p.noteContact(place, contact{err: p.explain(place, p.report(place))})
		if !admin.Sleep(p.life, 2*p.Interval()) {
			return
		}
	}
}

func (p *Peers) noteContact(place int, c contact) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.contacts[place] = c
	reached := 0
	for _, c := range p.contacts {
		if c.view != nil {
			reached++
		}
	}
	if reached != p.state.Reached {
		p.state.Reached = reached
		p.state.Changes++
	}
}

// report sends this launcher's state to a relay, and records the answers, until the connection fails.
func (p *Peers) report(place int) error {
	conn, err := p.dial(place, LauncherPort)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(p.life, func() { conn.Close() })()
	c, answered, err := p.greet(tls.Client(conn, p.tls.Load()))
	if err != nil {
		return err
	}
	if answered != place {
		return fmt.Errorf("the name %s leads to another of the machines", p.machine.List[place])
	}
	if err := p.probePorts(place); err != nil {
		return err
	}
	for sent := -1; ; {
		var changed *State
		if state := p.State(); state.Changes != sent {
			changed = &state
			sent = state.Changes
		}
		var a answer
		if err := c.exchange(changed, &a); err != nil {
			return err
		}
		if a.Taken {
			return fmt.Errorf("another launcher is connected as %s: was the command started twice?", p.machine.Name())
		}
		if len(a.View) == len(p.machine.List) {
			p.noteContact(place, contact{view: a.View})
		}
		if !admin.Sleep(p.life, p.Interval()) {
			return p.life.Err()
		}
	}
}

func (p *Peers) dial(place, port int) (net.Conn, error) {
	dialer := net.Dialer{Timeout: dialTimeout}
	return dialer.DialContext(p.life, "tcp", p.machine.address(p.machine.List[place], port))
}

// probePorts returns an error if this machine, before it starts, cannot reach a port of the broker at a place.
func (p *Peers) probePorts(place int) error {
	m := p.machine
	if place == m.Place || p.State().Phase != Meeting {
		return nil
	}
	ports := []int{BrokerPort}
	if m.HasBroker() {
		ports = append(ports, RoutePort)
	}
	for _, port := range ports {
		conn, err := p.dial(place, port)
		if err != nil {
			return fmt.Errorf("port %d of %s %w", m.Port+port, m.List[place], ErrClosedPort)
		}
		conn.Close()
	}
	return nil
}

// explain puts the error of a connection to the launcher at a place into plain words.
func (p *Peers) explain(place int, err error) error {
	name := p.machine.List[place]
	switch {
	case errors.As(err, new(*net.DNSError)):
		return fmt.Errorf("the name %s does not resolve", name)
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return fmt.Errorf("%s has other keys, or serves another run: all machines need a copy of one folder of keys", name)
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET):
		return fmt.Errorf("%s does not have the keys yet", name)
	case errors.As(err, new(*net.OpError)):
		return fmt.Errorf("port %d of %s does not answer", p.machine.Port+LauncherPort, name)
	}
	return err
}

// KeyHolder returns the place of another machine near the start of the list whose launcher has keys, or -1.
func (p *Peers) KeyHolder() int {
	others := min(3, len(p.machine.List)) - 1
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
	conn, err := p.dial(place, LauncherPort)
	if err != nil {
		return false
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(p.life, Silence)
	defer cancel()
	trustsNobody := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: credentials.BrokerName}
	return errors.As(tls.Client(conn, trustsNobody).HandshakeContext(ctx), new(*tls.CertificateVerificationError))
}
