package dataset

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// A textReader turns a text as any system writes it into UTF-8 without a byte
// order mark, in lines that end with a line feed. It knows UTF-16 by its mark;
// bytes that are not UTF-8 are Windows-1252, one by one, so that a file put
// together from both is read, too.
type textReader struct {
	r     io.Reader
	macs  bool   // lines end with a carriage return alone
	held  []byte // the beginning of a character whose rest has not come yet
	out   []byte // converted, and not yet read
	err   error  // of r, to be returned after out
	small [64]byte

	latin int // characters that were Windows-1252
}

// stray is added to a byte that is a character neither of UTF-8 nor of
// Windows-1252. It is an error only where the text is needed.
const stray = 0xf700

// newText reads a text whose beginning br has.
func newText(br *bufio.Reader) (*textReader, error) {
	head, err := br.Peek(1)
	if err == nil && head[0] >= 0xef { // one that may begin a mark: it has three bytes at most
		_, _ = br.Peek(3) // an error comes again with the next Read
	}
	head, _ = br.Peek(br.Buffered())
	switch {
	case isUTF16(head):
		utf16 := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewDecoder()
		return newText(bufio.NewReaderSize(transform.NewReader(br, utf16), headBytes))
	case bytes.HasPrefix(head, []byte("\xef\xbb\xbf")):
		_, _ = br.Discard(3)
		head = head[3:]
	}
	end := bytes.IndexByte(head, '\r')
	macs := end >= 0 && end < len(head)-1 && bytes.IndexByte(head, '\n') < 0
	return &textReader{r: br, macs: macs}, isText(head)
}

// isUTF16 reports whether a text starts with a byte order mark of UTF-16. The mark of UTF-32 starts like one.
func isUTF16(head []byte) bool {
	return bytes.HasPrefix(head, []byte("\xfe\xff")) || bytes.HasPrefix(head, []byte("\xff\xfe")) && !bytes.HasPrefix(head[2:], []byte{0, 0})
}

// isText says what a file is that is no text.
func isText(head []byte) error {
	if err := binaryFormat(head); err != nil {
		return err
	}
	if at := bytes.IndexByte(head, 0); at >= 0 {
		line := 1 + bytes.Count(head[:at], []byte("\n"))
		return fmt.Errorf("has a zero byte in line %d, so it is no text, or UTF-16 without a byte order mark: want CSV in UTF-8", line)
	}
	return nil
}

func (t *textReader) Read(p []byte) (int, error) {
	for len(t.out) == 0 && t.err == nil {
		raw := p
		if len(p) < len(t.small) {
			raw = t.small[:]
		}
		held := copy(raw, t.held)
		n, err := t.r.Read(raw[held:])
		b := raw[:held+n]
		t.err, t.held = err, t.held[:0]
		if err == nil {
			whole := len(b) - partial(b)
			t.held = append(t.held, b[whole:]...)
			b = b[:whole]
		}
		if !t.macs && utf8.Valid(b) {
			if len(p) >= len(t.small) && len(b) > 0 {
				return len(b), nil
			}
			t.out = append(t.out, b...)
			continue
		}
		t.convert(b)
	}
	if len(t.out) == 0 {
		return 0, t.err
	}
	n := copy(p, t.out)
	if t.out = t.out[n:]; len(t.out) == 0 {
		t.out = nil
	}
	return n, nil
}

// partial is the length of a character at the end of b that is not all there.
func partial(b []byte) int {
	for n := 1; n < utf8.UTFMax && n <= len(b); n++ {
		if c := b[len(b)-n:]; utf8.RuneStart(c[0]) {
			if utf8.FullRune(c) {
				return 0
			}
			return n
		}
	}
	return 0
}

// convert adds b to out, which is empty.
func (t *textReader) convert(b []byte) {
	for len(b) > 0 {
		r, n := utf8.DecodeRune(b)
		switch {
		case r == utf8.RuneError && n == 1:
			t.latin++
			if r = charmap.Windows1252.DecodeByte(b[0]); r == utf8.RuneError || r < 0xa0 {
				r = stray + rune(b[0])
			}
		case r == '\r' && t.macs:
			r = '\n'
		}
		t.out = utf8.AppendRune(t.out, r)
		b = b[n:]
	}
}
