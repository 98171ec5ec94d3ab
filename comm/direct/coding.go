package direct

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/core/coding"
)

// This file carries the codes of package coding over a link. The lines are
//
//	ZPUB SUBJECT TAIL SLOT BASE LENGTH     like PUB, with the code of a tail of TAIL bytes in place of that tail
//	ZMSG SUBJECT SID TAIL SLOT BASE LENGTH likewise for MSG
//	KEPT SLOT                              the receiver keeps the tails of this slot as a base
//	FREE SLOT                              the sender no longer uses this slot

// codedArgs is the number of arguments with which a ZPUB or ZMSG line ends.
const codedArgs = 4

// linkCoding is a link's part in coding.
type linkCoding struct {
	*coding.Channel
	forced bool
	waits  *waitMeter // nil if the link is not measured
}

// newCoding returns the coding of a link, or nil if it has none.
func newCoding(l *link, bases *coding.Bases) *linkCoding {
	mode, _ := coding.ReadMode() // Programs refuse a wrong value when they start.
	if mode == coding.Off || l.near != nil {
		return nil
	}
	c := &linkCoding{Channel: coding.NewChannel(bases), forced: mode == coding.On}
	if !c.forced && !staysOnHost(l.nc) {
		c.waits = newWaitMeter(l.nc, coding.Process)
	}
	return c
}

// jobOf returns the job in a subject, or in a protocol line that has one.
func jobOf(subject string) string {
	_, rest, _ := strings.Cut(subject, "tb.")
	job, _, _ := strings.Cut(rest, ".")
	return job
}

// prepare counts a message that is about to be written, and codes it if that pays.
func (l *link) prepare(it *item) {
	if it.frame == nil {
		return
	}
	if l.near.takes(it.frame) {
		l.carried.Sent(len(it.frame.Bytes), 0)
		return
	}
	raw, c := sealedLen(it.frame), l.coding
	if c == nil || raw <= coding.LeastBytes {
		l.carried.Sent(raw, 0)
		return
	}
	job := jobOf(it.line)
	if c.forced || c.waits.isLimit() {
		c.encode(it)
	}
	n := sealedLen(it.frame)
	c.Count(job, n, max(0, raw-n))
	l.carried.Sent(n, max(0, raw-n))
}

func sealedLen(f *comm.Frame) int { return len(f.Seal()) + len(f.Lent) }

// encode replaces the line and the frame of it with their coded forms, if it has any.
func (c *linkCoding) encode(it *item) {
	head, tail := it.frame.Seal(), it.frame.Lent
	m, err := wire.Decode(head, nil)
	if err != nil { // Its receiver reports the error.
		return
	}
	if tail == nil {
		head, tail = head[:len(head)-len(m.Tail)], m.Tail
	} else if len(m.Tail) > 0 {
		return
	}
	var e coding.Encoded
	coded := comm.NewFrameFor(it.frame.Len())
	coded.Bytes, e = c.Encode(append(coded.Bytes, head...), &m.Header, tail)
	c.waits.spend(e.Spent)
	var line []byte
	for _, slot := range e.Freed {
		line = fmt.Appendf(line, "FREE %d\r\n", slot)
	}
	if !e.Coded {
		coded.Release()
		it.line = string(line) + it.line
		return
	}
	base := 0
	if e.OnBase {
		base = 1
	}
	it.frame.Release()
	it.line, it.frame = string(fmt.Appendf(line, "Z%s%d %d %d ", it.line, e.Bytes, e.Slot, base)), coded
}

// codedFrame reads and decodes the message that follows a ZPUB or ZMSG line. args are the line's last codedArgs.
func (l *link) codedFrame(subject string, args [][]byte, into comm.Destination) (*comm.Frame, error) {
	tail, slot, base, n := size(args[0]), size(args[1]), size(args[2]), size(args[3])
	if l.coding == nil || tail <= coding.LeastBytes || tail > comm.MaxMessageBytes || slot < 0 || base != 0 && base != 1 {
		return nil, errProtocol
	}
	coded, err := l.payload(n, comm.MaxMessageBytes+codeSlack, nil)
	if err != nil {
		return nil, err
	}
	defer coded.Release()
	m, err := wire.Decode(coded.Bytes, nil)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errProtocol, err)
	}
	head := coded.Bytes[:n-len(m.Tail)]
	if len(head)+tail > comm.MaxMessageBytes {
		return nil, errProtocol
	}
	f := comm.NewFrameFor(tail)
	form := coding.Form{Bytes: tail, Slot: uint64(slot), OnBase: base == 1}
	kept, err := l.coding.Decode(f.Room(head, &m.Header, tail, into), &m.Header, form, m.Tail)
	if err != nil {
		f.Release()
		return nil, err
	}
	if kept {
		l.put("KEPT "+strconv.Itoa(slot), nil)
	}
	l.received(subject, n, max(0, f.Len()-n))
	return f, nil
}

// codeSlack bounds by how much the code of the longest message exceeds it.
const codeSlack = 8 << 10

// received counts a message that has arrived in n bytes.
func (l *link) received(subject string, n, saved int) {
	l.carried.Received(n, saved)
	if l.coding != nil && n+saved > coding.LeastBytes {
		l.coding.Count(jobOf(subject), n, saved)
	}
}

// slot handles a KEPT or FREE line.
func (l *link) slot(op string, args []byte) error {
	number := size(bytes.TrimSpace(args))
	switch {
	case l.coding == nil || number <= 0:
		return errProtocol
	case op == "KEPT":
		l.coding.Kept(uint64(number))
	default:
		l.coding.Free(uint64(number))
	}
	return nil
}
