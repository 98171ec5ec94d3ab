package comm

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"tributary/comm/wire"
)

// A message that exceeds the broker's size limit is sent in parts. Each part starts with the little-endian header
// magic(2) version(1) 0 sender(u64) number(u32) at(u32) total(u32): it holds the bytes from offset at of the sender's
// message with that number and total size. Parts are sent in order on the message's subject, without other parts from
// the sender in between. A receiver that misses one drops the whole message.
const (
	partMagic   = "Tp\x01\x00"
	partHeader  = len(partMagic) + 8 + 4 + 4 + 4
	minPart     = 256              // the smallest message limit that a broker may have
	partCost    = 64               // memory overhead of storing a part
	partsMaxAge = 30 * time.Second // an incomplete message is dropped this long after its last part
)

// isPart reports whether b is a part of a split message, as opposed to a frame ([wire.Decode]) or JSON.
func isPart(b []byte) bool { return len(b) >= partHeader && string(b[:len(partMagic)]) == partMagic }

// splitter sends messages in parts. It is safe for concurrent use.
type splitter struct {
	mu     sync.Mutex // held while the parts of one message are sent
	sender uint64
	number uint32
	part   []byte
}

// send splits the message whole into parts of at most most bytes, and calls publish for each.
func (s *splitter) send(whole []byte, most int, publish func(part []byte) error) error {
	if most < minPart {
		return fmt.Errorf("%w: %d bytes, the broker's max_payload is %d", wire.ErrTooLarge, len(whole), most)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sender == 0 {
		s.sender = rand.Uint64() | 1
	}
	s.number++
	for at := 0; at < len(whole); {
		n := min(most-partHeader, len(whole)-at)
		s.part = append(s.part[:0], partMagic...)
		s.part = binary.LittleEndian.AppendUint64(s.part, s.sender)
		for _, x := range []uint32{s.number, uint32(at), uint32(len(whole))} {
			s.part = binary.LittleEndian.AppendUint32(s.part, x)
		}
		s.part = append(s.part, whole[at:at+n]...)
		if err := publish(s.part); err != nil {
			return err
		}
		at += n
	}
	return nil
}

// joiner reassembles split messages from the parts that arrive on one subscription. It retains the slices that it is
// given. It is not safe for concurrent use.
type joiner struct {
	longest int // maximum size of a message, in bytes
	room    int // maximum total size of stored parts, in bytes
	open    map[uint64]*opened
	held    int
}

// opened is a sender's partly received message.
type opened struct {
	number, total uint32
	parts         [][]byte
	have          uint32
	cost          int
	heard         time.Time
}

// add stores one part. If that completes a message, it returns the message's pieces in order; otherwise it returns nil.
func (j *joiner) add(part []byte, now time.Time) ([][]byte, error) {
	field := func(i int) uint32 { return binary.LittleEndian.Uint32(part[len(partMagic)+8+4*i:]) }
	sender, number, at, total := binary.LittleEndian.Uint64(part[len(partMagic):]), field(0), field(1), field(2)
	body := part[partHeader:]
	if len(body) == 0 || uint64(total) > uint64(j.longest) || uint64(at)+uint64(len(body)) > uint64(total) {
		return nil, fmt.Errorf("%w: a part of %d bytes at %d of %d", wire.ErrBadMessage, len(body), at, total)
	}
	m := j.open[sender]
	if m != nil && (m.number != number || m.total != total || m.have != at) {
		j.drop(sender)
		m = nil
	}
	if m == nil {
		if at != 0 {
			return nil, nil // an earlier part was lost
		}
		if j.open == nil {
			j.open = map[uint64]*opened{}
		}
		m = &opened{number: number, total: total}
		j.open[sender] = m
	}
	m.parts, m.have, m.heard = append(m.parts, body), m.have+uint32(len(body)), now
	m.cost += len(part) + partCost
	j.held += len(part) + partCost
	if m.have == total {
		j.drop(sender)
		return m.parts, nil
	}
	if at == 0 {
		j.tidy(now)
	}
	for j.held > j.room {
		j.drop(j.oldest())
	}
	return nil, nil
}

// appendAll appends all pieces to dst, growing it at most once.
func appendAll(dst []byte, pieces [][]byte) []byte {
	n := 0
	for _, p := range pieces {
		n += len(p)
	}
	dst = slices.Grow(dst, n)
	for _, p := range pieces {
		dst = append(dst, p...)
	}
	return dst
}

// tidy drops incomplete messages that have received no part for partsMaxAge, because their sender has probably died.
func (j *joiner) tidy(now time.Time) {
	for sender, m := range j.open {
		if now.Sub(m.heard) > partsMaxAge {
			j.drop(sender)
		}
	}
}

// oldest returns the sender whose incomplete message has gone longest without a new part.
func (j *joiner) oldest() (sender uint64) {
	var since time.Time
	for s, m := range j.open {
		if since.IsZero() || m.heard.Before(since) {
			sender, since = s, m.heard
		}
	}
	return sender
}

func (j *joiner) drop(sender uint64) {
	j.held -= j.open[sender].cost
	delete(j.open, sender)
}
