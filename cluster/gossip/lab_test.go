package gossip

import (
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

// wires carry gossip in memory, so that tests run in virtual time. Whoever is
// unplugged neither sends nor receives: cut off, or killed. (The library's own
// mock blocks its senders when somebody dies.)
type wires struct {
	mu        sync.Mutex
	ports     map[netip.AddrPort]*port // guarded by mu
	unplugged map[netip.AddrPort]bool  // guarded by mu
	side      map[netip.AddrPort]int   // who is on different ones does not reach the other; guarded by mu
	lossy     netip.AddrPort           // packets to this address are lost, while streams arrive; guarded by mu
}

func newWires() *wires {
	return &wires{ports: map[netip.AddrPort]*port{}, unplugged: map[netip.AddrPort]bool{}, side: map[netip.AddrPort]int{}}
}

func (n *wires) plug(at netip.AddrPort, in bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.unplugged[at] = !in
}

// cut puts some on a side of their own; without any, all are together again.
func (n *wires) cut(away ...netip.AddrPort) {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.side)
	for _, a := range away {
		n.side[a] = 1
	}
}

// losePackets drops all packets to one address, or to none if at is zero.
func (n *wires) losePackets(at netip.AddrPort) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lossy = at
}

func (n *wires) loses(to netip.AddrPort) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.lossy == to
}

func (n *wires) link(at netip.AddrPort) memberlist.Transport {
	p := &port{net: n, at: at, packets: make(chan *memberlist.Packet, 256), streams: make(chan net.Conn, 16)}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ports[at] = p
	return p
}

// port implements memberlist.Transport.
type port struct {
	net     *wires
	at      netip.AddrPort
	packets chan *memberlist.Packet
	streams chan net.Conn
}

// reach returns the port at an address if there is a way to it.
func (p *port) reach(addr string) *port {
	to, err := netip.ParseAddrPort(addr)
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	if err != nil || p.net.unplugged[p.at] || p.net.unplugged[to] || p.at.IsValid() && p.net.side[p.at] != p.net.side[to] {
		return nil // guests are on all sides
	}
	return p.net.ports[to]
}

func (p *port) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	if !p.at.IsValid() { // a guest
		return net.IPv4(127, 0, 0, 1), 1, nil
	}
	return p.at.Addr().AsSlice(), int(p.at.Port()), nil
}

func (p *port) WriteTo(b []byte, addr string) (time.Time, error) {
	if to := p.reach(addr); to != nil && !p.net.loses(to.at) {
		select {
		case to.packets <- &memberlist.Packet{Buf: append([]byte(nil), b...), From: net.UDPAddrFromAddrPort(p.at), Timestamp: time.Now()}:
		default: // as networks do
		}
	}
	return time.Now(), nil
}

func (p *port) DialTimeout(addr string, _ time.Duration) (net.Conn, error) {
	to := p.reach(addr)
	if to == nil {
		return nil, errors.New("connection refused")
	}
	here, there := net.Pipe()
	select {
	case to.streams <- there:
		return here, nil
	default:
		return nil, errors.New("connection refused")
	}
}

func (p *port) PacketCh() <-chan *memberlist.Packet { return p.packets }
func (p *port) StreamCh() <-chan net.Conn           { return p.streams }

func (p *port) Shutdown() error {
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	if p.net.ports[p.at] == p {
		delete(p.net.ports, p.at)
	}
	return nil
}
