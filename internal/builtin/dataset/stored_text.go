package dataset

import (
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/transform"
)

// mixedEncodings decodes the own file of a stored job with [reading.Rules.MixesEncodings]. No single encoding gives the
// same text, and so the job's digest.
type mixedEncodings struct{ transform.NopResetter }

// Transform implements [transform.Transformer].
func (mixedEncodings) Transform(dst, src []byte, atEOF bool) (written, read int, err error) {
	const undefined = 0xf700 // It is added to the five bytes that Windows-1252 lacks.
	for read < len(src) {
		r, n := utf8.DecodeRune(src[read:])
		if r == utf8.RuneError && n == 1 {
			if !atEOF && !utf8.FullRune(src[read:]) {
				return written, read, transform.ErrShortSrc
			}
			if r = charmap.Windows1252.DecodeByte(src[read]); r == utf8.RuneError || r < 0xa0 {
				r = undefined + rune(src[read])
			}
		}
		if written+utf8.RuneLen(r) > len(dst) {
			return written, read, transform.ErrShortDst
		}
		written, read = written+utf8.EncodeRune(dst[written:], r), read+n
	}
	return written, read, nil
}
