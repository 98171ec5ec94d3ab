package comm

import "sync/atomic"

// Carried counts the bytes of the messages that have passed some sockets, and those that coding has saved there.
type Carried struct{ in, out, savedIn, savedOut atomic.Uint64 }

// Received counts a message that has arrived in n bytes.
func (c *Carried) Received(n, saved int) {
	c.in.Add(uint64(n))
	c.savedIn.Add(uint64(saved))
}

// Sent counts a message that leaves in n bytes.
func (c *Carried) Sent(n, saved int) {
	c.out.Add(uint64(n))
	c.savedOut.Add(uint64(saved))
}

// AddTo adds the counts to s.
func (c *Carried) AddTo(s *Stats) {
	s.BytesIn += c.in.Load()
	s.BytesOut += c.out.Load()
	s.SavedIn += c.savedIn.Load()
	s.SavedOut += c.savedOut.Load()
}

// Carried returns the counters of the sockets that serve the port's remote processes.
func (p Port) Carried() *Carried { return &p.broker.carried }
