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

// What exceeds the largest message that a broker takes travels in parts, each behind
// magic(2) version(1) 0 sender(u64) number(u32) at(u32) total(u32), little-endian: the
// sender's message of a number has total bytes, of which these begin at at. Parts travel on
// the message's own subject, in order and without others of the sender between them.
// A receiver that lacks one drops the rest: the message is lost, as any may be.
const (
	partMagic   = "Tp\x01\x00"
	partHeader  = len(partMagic) + 8 + 4 + 4 + 4
	minPart     = 256              // the least that a broker has to take
	partCost    = 64               // what keeping a part takes beside its bytes
	partsMaxAge = 30 * time.Second // since its last part, until the rest of a message is given up
)

// isPart tells a part from a frame ([wire.Decode]) and from JSON.
func isPart(b []byte) bool { return len(b) >= partHeader && string(b[:len(partMagic)]) == partMagic }

// splitter sends messages in parts. It is safe for concurrent use.
type splitter struct {
	mu     sync.Mutex // held while the parts of one message are sent
	sender uint64
	number uint32
	part   []byte
}

// send calls publish for each part of a message; most is the largest that may travel.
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

// joiner collects the parts that arrive on one subscription, which must be its own to keep.
// It is used by one goroutine at a time.
type joiner struct {
	longest int // bytes of a message
	room    int // bytes of all parts that are kept
	open    map[uint64]*opened
	held    int
}

// opened is the message of a sender that is not complete.
type opened struct {
	number, total uint32
	parts         [][]byte
	have          uint32
	cost          int
	heard         time.Time
}

// add takes a part. It returns the message that the part completes, in pieces, else nil.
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
			return nil, nil // what came before it is lost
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

// appendAll appends the pieces of a message.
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

// tidy gives up what will hardly be completed: its sender may have died.
func (j *joiner) tidy(now time.Time) {
	for sender, m := range j.open {
		if now.Sub(m.heard) > partsMaxAge {
			j.drop(sender)
		}
	}
}

// oldest is the sender that was silent for longest.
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
