package direct

import (
	"net"

	"tributary/comm"
	"tributary/comm/wire"
)

// An endpoint passes a message on to every client that has subscribed to its subject. Two workers that are connected to
// the same server can therefore exchange the pieces of their nodes' messages without the broker, and open no port.

// Reaches reports whether there is a direct connection to the shard that subject names, and whether its server is on
// this machine.
func (r *Router) Reaches(subject string) (connected, local bool) {
	c := r.connTo(subject)
	if c == nil || !c.Connected() {
		return false, false
	}
	return true, c.Near() || staysOnHost(c.socket)
}

// staysOnHost reports whether both ends of a TCP connection have the same address.
func staysOnHost(nc net.Conn) bool {
	local, ok := nc.LocalAddr().(*net.TCPAddr)
	remote, ok2 := nc.RemoteAddr().(*net.TCPAddr)
	return ok && ok2 && local.IP.Equal(remote.IP)
}

// relayOf returns the connection to the relay that a message names, or nil to use the broker.
func (r *Router) relayOf(h *wire.Header) *Conn {
	shard, ok := wire.RelayOf(h).Shard()
	if !ok {
		return nil
	}
	if c := r.connTo(comm.ShardSubject(h.Job, shard, h.Worker)); c != nil && c.Connected() {
		return c
	}
	return nil
}
