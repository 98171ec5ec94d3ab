package checkpoint

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"

	"tributary/internal/core/ledger"
	"tributary/internal/core/snapshot"
)

// streamed is the number of the sequential checkpoint format, which needs memory for only one section at a time:
//
//	mark, section as in Encode; …; mark, manifest
//	seal: its magic, streamed, and the CRC-32C of all before it
//
// A job's initial checkpoint is uploaded in this format, so that bbolt, which trusts its pages, never reads a
// submitter's data.
const streamed = 2

// Stream writes a checkpoint file sequentially, one section at a time.
type Stream struct {
	w   io.Writer
	m   Manifest
	crc uint32
	buf []byte
}

// NewStream returns a Stream that writes a shard's part of checkpoint id to w. Its manifest names no job.
func NewStream(w io.Writer, shard int, id ledger.CheckpointID) *Stream {
	return &Stream{w: w, m: Manifest{Format: streamed, Timeline: id.Timeline, Step: id.Step, Shard: shard}}
}

// Add writes the next section, which the caller may change afterwards.
func (s *Stream) Add(x *snapshot.Section) error {
	s.buf = appendSection(append(s.buf[:0], mark...), x)
	s.m.Sections = append(s.m.Sections, entry(x, s.buf[len(mark):]))
	return s.write(s.buf)
}

// Close writes the manifest and the seal.
func (s *Stream) Close() error {
	js, err := json.Marshal(&s.m)
	if err != nil {
		return err
	}
	end := appendSection([]byte(mark), &snapshot.Section{Name: manifestName, Raw: js})
	if err := s.write(append(append(end, sealMagic...), streamed)); err != nil {
		return err
	}
	_, err = s.w.Write(le.AppendUint32(nil, s.crc))
	return err
}

func (s *Stream) write(b []byte) error {
	s.crc = crc32.Update(s.crc, castagnoli, b)
	_, err := s.w.Write(b)
	return err
}

// sectionHead is the maximum size of a section's header, which includes the section's length.
const sectionHead = 1 + 8 + 8 + 2 + maxName + 8

// streamPlaces returns the places of the marked sections in a file of the sequential format whose seal has been
// verified.
func streamPlaces(f *os.File) (places []*io.SectionReader, err error) {
	n, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, err
	}
	r, head := io.NewSectionReader(f, 0, n-int64(sealLen)), make([]byte, len(mark)+sectionHead)
	for at := int64(0); at < r.Size(); {
		n, err := r.ReadAt(head, at)
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
		size, ok := markedLen(head[:n])
		if !ok || size > uint64(r.Size()-at) {
			return nil, fmt.Errorf("%w: section %d is truncated", ErrCorrupt, len(places))
		}
		places, at = append(places, io.NewSectionReader(f, at, int64(size))), at+int64(size)
	}
	return places, nil
}

// markedLen returns the total length of the mark and the section at the start of b. ok is false if b is too short or
// the length is invalid.
func markedLen(b []byte) (n uint64, ok bool) {
	const fixed = len(mark) + 1 + 8 + 8
	if len(b) < fixed+2 {
		return 0, false
	}
	at := fixed + 2 + int(le.Uint16(b[fixed:]))
	if len(b) < at+8 {
		return 0, false
	}
	n = le.Uint64(b[at:])
	return uint64(at) + 8 + n + 4, n < 1<<62 // a larger length could overflow
}
