package wire

import (
	"bytes"
	"fmt"
	"io"
	"math"
	"sync"
	"tributary/internal/base/role"
	"unicode/utf8"

	"github.com/vmihailenco/msgpack/v5"
)

// Header fields are encoded and decoded by hand with msgpack's primitives. The library's reflection on the tags of
// [Header] is four times slower to encode, allocates 32 times, and silently truncates numbers that overflow their
// field. A test compares the two.

// encoder turns headers into msgpack. It is pooled and used by one goroutine
// at a time.
type encoder struct {
	buf bytes.Buffer
	enc *msgpack.Encoder
	n   int // fields written
}

var encoders = sync.Pool{New: func() any {
	e := &encoder{}
	e.enc = msgpack.NewEncoder(&e.buf)
	return e
}}

// encode returns h in msgpack, as the map prefix (count) and the map's entries (fields). Both are valid until the next
// call. Zero fields are omitted, except Kind.
func (e *encoder) encode(h *Header) (count, fields []byte) {
	e.buf.Reset()
	e.n = 1
	e.must(e.enc.EncodeString("k"))
	e.must(e.enc.EncodeUint(uint64(h.Kind)))
	e.string("j", h.Job)
	e.uint("tl", h.Timeline)
	e.uint("vw", h.View)
	e.uint("sh", uint64(h.Shard))
	e.uint("to", uint64(h.To))
	e.uint("ep", h.Epoch)
	e.uint("rk", uint64(h.Rank))
	e.string("wk", h.Worker)
	e.uint("in", h.Incarnation)
	e.uint("st", h.Step)
	e.uint("ph", uint64(h.Phase))
	e.uint("ps", uint64(h.Pass))
	e.uint("pv", h.Pulled)
	e.uint("ro", uint64(h.Role))
	e.uint("pt", uint64(h.Point))
	e.uint("c", uint64(h.Chunk))
	e.uint("cs", uint64(h.Chunks))
	e.uint("e", uint64(h.Encoding))
	e.uint("n", uint64(h.Count))
	e.float("x", h.Examples)
	e.float("l", h.Loss)
	e.float("va", h.Value)
	e.uint("ls", h.LocalSteps)
	e.uint("cr", uint64(h.CRC))
	e.uint("sc", uint64(h.Source))
	e.string("sm", h.Same)
	e.uint("ra", uint64(h.Ranks))
	e.uint("d", h.Digest)
	e.uint("lv", uint64(h.Level))
	e.uint("er", uint64(h.Code))
	e.string("tx", truncateText(h.Text))
	e.uint("cd", uint64(h.Credit))
	e.uint("rt", uint64(h.RetryMillis))
	e.uint("sq", h.Seq)
	e.uint("lo", h.Lo)
	e.uint("hi", h.Hi)
	e.uint("fr", h.Free)
	e.uint("ns", h.Nanos)
	e.uint("kn", h.Known)
	e.uint("pb", uint64(h.Probe))
	e.uint("rp", uint64(h.Replace))
	e.uint("re", uint64(h.Resumes))
	e.uint("at", h.At)
	e.uint("rs", h.Resets)
	e.uint("ru", h.Run)
	e.uint("su", h.Submission)
	e.string("lr", string(h.Rates))
	e.string("un", h.Unused)
	e.string("sk", h.SessionKey)
	e.string("pc", h.Processes)
	e.string("xs", h.Excess)
	e.string("br", h.Broker)
	end := e.buf.Len()
	e.must(e.enc.EncodeMapLen(e.n))
	return e.buf.Bytes()[end:], e.buf.Bytes()[:end]
}

func (e *encoder) uint(key string, v uint64) {
	if v != 0 {
		e.n++
		e.must(e.enc.EncodeString(key))
		e.must(e.enc.EncodeUint(v))
	}
}

func (e *encoder) float(key string, v float64) {
	if v != 0 {
		e.n++
		e.must(e.enc.EncodeString(key))
		e.must(e.enc.EncodeFloat64(v))
	}
}

func (e *encoder) string(key, v string) {
	if v != "" {
		e.n++
		e.must(e.enc.EncodeString(key))
		e.must(e.enc.EncodeString(v))
	}
}

// must panics if err is not nil, which cannot happen because all writes go to memory.
func (e *encoder) must(err error) {
	if err != nil {
		panic(err)
	}
}

// truncateText shortens s to at most MaxTextBytes, at a character boundary, so that a long error is not rejected.
func truncateText(s string) string {
	if len(s) <= MaxTextBytes {
		return s
	}
	n := MaxTextBytes
	for n > MaxTextBytes-utf8.UTFMax && !utf8.RuneStart(s[n]) {
		n--
	}
	return s[:n]
}

// decoder parses msgpack headers. It is pooled and used by one goroutine at a time. It keeps the first error.
type decoder struct {
	head []byte
	r    bytes.Reader
	dec  *msgpack.Decoder
	err  error
	// job and worker cache the last names decoded, which usually repeat.
	job, worker string
}

var decoders = sync.Pool{New: func() any {
	d := &decoder{}
	d.dec = msgpack.NewDecoder(&d.r) // reads r directly, without a buffer of its own
	return d
}}

// decode reads a header that prescan has accepted.
func (d *decoder) decode(head []byte, h *Header) error {
	d.head, d.err = head, nil
	d.r.Reset(head)
	defer func() { d.head = nil; d.r.Reset(nil) }() // do not retain the frame
	d.dec.ResetReader(&d.r)
	n, err := d.dec.DecodeMapLen()
	d.fail(err)
	for i := 0; i < n && d.err == nil; i++ {
		key := d.bytes()
		if d.field(key, h); d.err != nil {
			return fmt.Errorf("%w: header field %.16q: %v", ErrBadMessage, key, d.err)
		}
	}
	if d.err != nil {
		return fmt.Errorf("%w: header: %v", ErrBadMessage, d.err)
	}
	return nil
}

func (d *decoder) field(key []byte, h *Header) {
	switch string(key) {
	case "k":
		h.Kind = Kind(d.uint(math.MaxUint8))
	case "j":
		h.Job = d.name(&d.job)
	case "tl":
		h.Timeline = d.uint(math.MaxUint64)
	case "vw":
		h.View = d.uint(math.MaxUint64)
	case "sh":
		h.Shard = d.uint32()
	case "to":
		h.To = d.uint32()
	case "ep":
		h.Epoch = d.uint(math.MaxUint64)
	case "rk":
		h.Rank = d.uint32()
	case "wk":
		h.Worker = d.name(&d.worker)
	case "in":
		h.Incarnation = d.uint(math.MaxUint64)
	case "st":
		h.Step = d.uint(math.MaxUint64)
	case "ph":
		h.Phase = uint8(d.uint(math.MaxUint8))
	case "ps":
		h.Pass = uint8(d.uint(math.MaxUint8))
	case "pv":
		h.Pulled = d.uint(math.MaxUint64)
	case "ro":
		h.Role = role.Role(d.uint(math.MaxUint8))
	case "pt":
		h.Point = role.Point(d.uint(math.MaxUint8))
	case "c":
		h.Chunk = d.uint32()
	case "cs":
		h.Chunks = d.uint32()
	case "e":
		h.Encoding = Encoding(d.uint(math.MaxUint8))
	case "n":
		h.Count = d.uint32()
	case "x":
		h.Examples = d.float()
	case "l":
		h.Loss = d.float()
	case "va":
		h.Value = d.float()
	case "ls":
		h.LocalSteps = d.uint(math.MaxUint64)
	case "cr":
		h.CRC = d.uint32()
	case "sc":
		h.Source = d.uint32()
	case "sm":
		h.Same = string(d.bytes())
	case "ra":
		h.Ranks = d.uint32()
	case "d":
		h.Digest = d.uint(math.MaxUint64)
	case "lv":
		h.Level = Level(d.uint(math.MaxUint8))
	case "er":
		h.Code = Code(d.uint(math.MaxUint8))
	case "tx":
		if b := d.bytes(); len(b) > MaxTextBytes {
			d.fail(fmt.Errorf("text of %d bytes", len(b)))
		} else {
			h.Text = string(b)
		}
	case "cd":
		h.Credit = d.uint32()
	case "rt":
		h.RetryMillis = d.uint32()
	case "sq":
		h.Seq = d.uint(math.MaxUint64)
	case "lo":
		h.Lo = d.uint(math.MaxUint64)
	case "hi":
		h.Hi = d.uint(math.MaxUint64)
	case "fr":
		h.Free = d.uint(math.MaxUint64)
	case "ns":
		h.Nanos = d.uint(math.MaxUint64)
	case "kn":
		h.Known = d.uint(math.MaxUint64)
	case "pb":
		h.Probe = uint8(d.uint(math.MaxUint8))
	case "rp":
		h.Replace = uint8(d.uint(math.MaxUint8))
	case "re":
		h.Resumes = uint8(d.uint(math.MaxUint8))
	case "at":
		h.At = d.uint(math.MaxUint64)
	case "ru":
		h.Run = d.uint(math.MaxUint64)
	case "su":
		h.Submission = d.uint(math.MaxUint64)
	case "lr":
		h.Rates = Rates(d.bytes())
	case "un":
		h.Unused = string(d.bytes())
	case "sk":
		h.SessionKey = string(d.bytes())
	case "pc":
		h.Processes = string(d.bytes())
	case "xs":
		h.Excess = string(d.bytes())
	case "br":
		h.Broker = string(d.bytes())
	case "rs":
		h.Resets = d.uint(math.MaxUint64)
	default:
		d.fail(d.dec.Skip())
	}
}

func (d *decoder) fail(err error) {
	if d.err == nil {
		d.err = err
	}
}

// uint reads an integer from 0 to limit. It checks the sign itself, because the library decodes −1 as 2⁶⁴−1 and some
// encoders write small positive numbers as signed.
func (d *decoder) uint(limit uint64) uint64 {
	if d.r.Len() == 0 {
		d.fail(io.ErrUnexpectedEOF)
		return 0
	}
	var (
		v    uint64
		err  error
		code = d.head[len(d.head)-d.r.Len()]
	)
	if code >= 0xd0 && code <= 0xd3 || code >= 0xe0 {
		var i int64
		if i, err = d.dec.DecodeInt64(); i < 0 {
			d.fail(fmt.Errorf("%d is negative", i))
		}
		v = uint64(i)
	} else {
		v, err = d.dec.DecodeUint64()
	}
	d.fail(err)
	if v > limit {
		d.fail(fmt.Errorf("%d is above %d", v, limit))
	}
	return v
}

func (d *decoder) uint32() uint32 { return uint32(d.uint(math.MaxUint32)) }

func (d *decoder) float() float64 {
	v, err := d.dec.DecodeFloat64()
	d.fail(err)
	return v
}

// bytes reads a string and returns it as a slice of the header, without copying.
func (d *decoder) bytes() []byte {
	n, err := d.dec.DecodeBytesLen()
	d.fail(err)
	at := len(d.head) - d.r.Len()
	if n <= 0 || err != nil || n > len(d.head)-at {
		return nil // prescan has checked the length; nil is encoded as −1
	}
	if _, err := d.r.Seek(int64(n), io.SeekCurrent); err != nil {
		d.fail(err)
		return nil
	}
	return d.head[at : at+n]
}

// name reads a job or worker name. It returns the cached *last without allocating if the name is equal, and updates the
// cache otherwise.
func (d *decoder) name(last *string) string {
	b := d.bytes()
	if string(b) == *last {
		return *last
	}
	s := string(b)
	if len(s) <= MaxTokenBytes {
		*last = s
	}
	return s
}
