package wire

// Relay names the server that carries a message between the workers of large nodes. It is 1 + the number of one of
// that server's shards.
type Relay uint32

// NoRelay stands for the broker.
const NoRelay Relay = 0

// RelayAt returns the relay on the server of a shard.
func RelayAt(shard int) Relay { return Relay(1 + shard) }

// Shard returns the shard that names the server. ok is false for [NoRelay].
func (r Relay) Shard() (shard int, ok bool) { return int(r) - 1, r != NoRelay }

// Put makes r the route of an AskPeer or a Peer.
func (r Relay) Put(h *Header) { h.Shard = uint32(r) }

// RelayOf returns the route of a message. Only AskPeer and Peer can have a relay.
func RelayOf(h *Header) Relay {
	if h.Kind != AskPeer && h.Kind != Peer {
		return NoRelay
	}
	return Relay(h.Shard)
}

// Offer writes to a SentPeer that its pieces should be requested through r.
func (r Relay) Offer(h *Header) { h.To = uint32(r) }

// OfferedRelay returns the relay that a SentPeer names.
func OfferedRelay(h *Header) Relay { return Relay(h.To) }
