package launch

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"syscall"
	"time"

	"tributary/cmd/internal/launcher/machines"
)

// This file connects the launchers of a [world] with pipes.

func (b *boot) identity(context.Context) machines.Identity {
	return machines.Identity{Hostname: b.host, Resolve: func(string) []netip.Addr { return nil }}
}

type listener struct {
	owner  *boot
	open   context.Context
	close  func()
	dialed chan net.Conn
}

func (b *boot) Listen(address string) (net.Listener, error) {
	_, port, err := net.SplitHostPort(address)
	if err = cmp.Or(err, b.alive.Err()); err != nil {
		return nil, err
	}
	address = net.JoinHostPort(b.host, port)
	b.w.mu.Lock()
	defer b.w.mu.Unlock()
	if old := b.w.listeners[address]; old != nil && old.open.Err() == nil {
		return nil, syscall.EADDRINUSE
	}
	l := &listener{owner: b, dialed: make(chan net.Conn)}
	l.open, l.close = context.WithCancel(b.alive)
	b.w.listeners[address] = l
	return l, nil
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.dialed:
		return conn, nil
	case <-l.open.Done():
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.close()
	return nil
}

func (l *listener) Addr() net.Addr { return &net.TCPAddr{} }

func (b *boot) Dial(_ context.Context, address string) (net.Conn, error) {
	b.w.mu.Lock()
	l := b.w.listeners[address]
	b.w.mu.Unlock()
	if host, _, _ := net.SplitHostPort(address); host == b.w.unknown {
		return nil, &net.DNSError{Name: host, Err: "no such host", IsNotFound: true}
	}
	if l != nil && b.alive.Err() == nil {
		ours, theirs := net.Pipe()
		select {
		case l.dialed <- l.owner.own(theirs):
			return b.own(ours), nil
		case <-l.open.Done():
		}
	}
	return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
}

// occupy keeps a port open for the probes of other launchers, as a broker or a server does.
func (b *boot) occupy(port int) (io.Closer, error) {
	l, err := b.Listen(fmt.Sprint(":", port))
	if err != nil {
		return nil, err
	}
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			conn.Close()
		}
	}()
	return l, nil
}

// pipeEnd is one end of a connection, which dies with its launcher.
type pipeEnd struct {
	net.Conn
	owner *boot
}

func (b *boot) own(conn net.Conn) net.Conn {
	end := pipeEnd{conn, b}
	context.AfterFunc(b.alive, func() { end.Close() })
	return end
}

func (p pipeEnd) Read(data []byte) (int, error) {
	time.Sleep(time.Duration(p.owner.slowness.Load()))
	return p.Conn.Read(data)
}

func (p pipeEnd) Write(data []byte) (int, error) {
	if p.owner.alive.Err() != nil {
		return 0, net.ErrClosed
	}
	return p.Conn.Write(data)
}

func (p pipeEnd) Close() error {
	if p.owner.silent.Load() { // The other end learns nothing.
		return p.SetDeadline(time.Now())
	}
	return p.Conn.Close()
}
