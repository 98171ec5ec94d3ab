package wire

import "strings"

// Withheld says what a backup knows about the values of a push whose payload its primary has validated and kept.
type Withheld uint8

// The numbers must never change.
const (
	NotWithheld    Withheld = iota // Every replica has the payload.
	WithheldZeros                  // All values outside of buffers are 0.
	WithheldValues                 // Some of them are not 0.
)

// HasPayload reports whether the sender of m has sent a payload, even if this replica has not received it.
func (m *Message) HasPayload() bool { return len(m.Tail) > 0 || m.Withheld != NotWithheld }

// LocalReaders names the workers that read the memory of a backup's server, separated by spaces.
type LocalReaders struct{ Names string }

// maxLocalReaders limits the workers that a backup names.
const maxLocalReaders = 64

// NewLocalReaders returns the view that names the given workers, or the first ones if they are too many.
func NewLocalReaders(workers []string) LocalReaders {
	return LocalReaders{strings.Join(workers[:min(len(workers), maxLocalReaders)], " ")}
}

// Workers returns the names.
func (r LocalReaders) Workers() []string { return strings.Fields(r.Names) }

// Put writes r to the header of a Received.
func (r LocalReaders) Put(h *Header) { h.Processes = r.Names }

// LocalReadersOf returns the workers that a Received names.
func LocalReadersOf(h *Header) LocalReaders { return LocalReaders{h.Processes} }
