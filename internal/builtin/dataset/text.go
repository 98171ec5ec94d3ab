package dataset

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// ErrEncoding is wrapped by the error for a text that is not UTF-8, and has neither a byte order mark of UTF-16 nor a
// named encoding.
var ErrEncoding = errors.New("is not UTF-8")

// encodingChoice names the encoding of a file.
type encodingChoice struct {
	name    string // It is a label of the WHATWG Encoding Standard, or empty for UTF-8.
	setting string // The advice that sets the name, up to its value. It is empty where there is no setting.
	mixed   bool   // As in [reading.Rules.MixesEncodings].
}

// decoder returns the conversion to UTF-8. A byte order mark overrides the named encoding.
func (e encodingChoice) decoder() (transform.Transformer, error) {
	if e.mixed && e.name == "" {
		return transform.Chain(unicode.BOMOverride(transform.Nop), mixedEncodings{}), nil
	}
	var named transform.Transformer = transform.Nop
	if e.name != "" {
		found, err := htmlindex.Get(e.name)
		if err != nil {
			return nil, fmt.Errorf("the encoding %.40q is unknown: want its label in the WHATWG Encoding Standard, such as %s", e.name, usualEncodings)
		}
		if found != unicode.UTF8 { // Its decoder would replace bad bytes.
			named = found.NewDecoder()
		}
	}
	return transform.Chain(unicode.BOMOverride(named), encoding.UTF8Validator), nil
}

const usualEncodings = "windows-1252 for Western Europe, windows-1250 for Central Europe, windows-1251 for Cyrillic, gbk for Chinese or shift_jis for Japanese"

// refusal returns the error for a line with bad bytes.
func (e encodingChoice) refusal(line int) error {
	if e.setting == "" {
		return fmt.Errorf("line %d %w: save the file as UTF-8", line, ErrEncoding)
	}
	return byTodaysRules{fmt.Errorf("line %d %w: save the file as UTF-8, or %s%s", line, ErrEncoding, e.setting, usualEncodings)}
}

// A textReader reads a text as UTF-8 without a byte order mark.
type textReader struct {
	r        io.Reader
	encoding encodingChoice
	macs     bool // Lines end with a carriage return alone, which becomes a line feed.
	lines    int  // The lines that have ended so far.
}

// newText reads a text whose beginning br has.
func newText(br *bufio.Reader, e encodingChoice) (*textReader, error) {
	decoder, err := e.decoder()
	if err != nil {
		return nil, err
	}
	_, _ = br.Peek(1) // An error comes again with the next Read.
	raw, _ := br.Peek(br.Buffered())
	if err := binaryFormat(raw); err != nil {
		return nil, err
	}
	head, _, err := transform.Bytes(decoder, raw)
	if at := bytes.IndexByte(head, 0); at >= 0 {
		return nil, fmt.Errorf("has a zero byte in line %d, so it is no text, or UTF-16 without a byte order mark: want CSV in UTF-8", 1+bytes.Count(head[:at], newline))
	}
	end := bytes.IndexByte(head, '\r')
	t := &textReader{encoding: e, macs: end >= 0 && end < len(head)-1 && !bytes.Contains(head, newline)}
	const cutOff = 6                               // A byte order mark, and the start of a character at the end of raw, are not in head.
	if err != nil && len(head)+cutOff < len(raw) { // The rows before that place may be too few to tell the file's form.
		t.pass(head)
		return nil, e.refusal(t.lines + 1)
	}
	t.r = transform.NewReader(br, decoder)
	return t, nil
}

var newline = []byte("\n")

func (t *textReader) Read(p []byte) (int, error) {
	n, err := t.r.Read(p)
	if t.pass(p[:n]); errors.Is(err, encoding.ErrInvalidUTF8) {
		err = t.encoding.refusal(t.lines + 1)
	}
	return n, err
}

// pass converts the line ends in the next piece of the text, and counts them.
func (t *textReader) pass(piece []byte) {
	if t.macs {
		copy(piece, bytes.ReplaceAll(piece, []byte("\r"), newline))
	}
	t.lines += bytes.Count(piece, newline)
}

// isUTF16 reports whether a text starts with a byte order mark of UTF-16.
func isUTF16(head []byte) bool {
	return bytes.HasPrefix(head, []byte("\xfe\xff")) || bytes.HasPrefix(head, []byte("\xff\xfe"))
}
