package checkpoint

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"runtime/debug"

	"tributary/internal/core/ledger"
	"tributary/internal/core/snapshot"
)

// A checkpoint file is a bbolt database followed by a trailer, called the seal:
//
//	bucket per transaction: number of a section → mark, section as in Encode
//	seal: its magic, the format, and the CRC-32C of all before it
//
// The last section is the manifest. bbolt trusts its pages, and a flipped bit can crash the process, so a file is
// verified against its seal with plain reads before bbolt maps it. This detects accidental damage only: any user that
// can write to the folder can forge a seal.
const (
	format         = 1
	manifestFormat = 5 // the newest format of a manifest; each one only adds sections to those before it
	mark           = "TRIBSECT"
	sealMagic      = "TRIBCUT"
	sealLen        = len(sealMagic) + 1 + 4 // the same in later formats
	manifestName   = "manifest"
	// txBytes limits the size of a bbolt transaction, and so the extra memory that a write needs.
	txBytes = 4 << 20
)

// Manifest describes the contents of a checkpoint file.
type Manifest struct {
	Format   int             `json:"format"`
	Timeline uint64          `json:"timeline"`
	Step     uint64          `json:"step"`
	Shard    int             `json:"shard"`
	Job      json.RawMessage `json:"job,omitempty"` // the job's record, with its numerics version
	Sections []Entry         `json:"sections"`
}

// Entry describes one section of a checkpoint file in its manifest.
type Entry struct {
	Name  string `json:"name"`
	Lo    int    `json:"lo,omitempty"` // Lo and Hi are parameter indexes in the whole model
	Hi    int    `json:"hi,omitempty"`
	Bytes int    `json:"bytes"` // encoded size
	CRC   uint32 `json:"crc"`
}

func (e Entry) String() string {
	if e.Hi == 0 {
		return fmt.Sprintf("section %q", e.Name)
	}
	return fmt.Sprintf("section %q of parameters %d to %d", e.Name, e.Lo, e.Hi)
}

// unmark decodes the marked section at the start of v. It returns the section, the entry that the manifest must have
// for it, and the remaining bytes.
func unmark(v []byte) (s snapshot.Section, e Entry, rest []byte, err error) {
	b, marked := bytes.CutPrefix(v, []byte(mark))
	if !marked {
		return s, e, nil, fmt.Errorf("%w: a section without its mark", ErrCorrupt)
	}
	s, rest, err = decodeSection(b)
	if err == nil {
		e = entry(&s, b[:len(b)-len(rest)])
	}
	return s, e, rest, err
}

// entry returns the manifest entry for section s, whose encoding b ends with its checksum.
func entry(s *snapshot.Section, b []byte) Entry {
	return Entry{s.Name, s.Lo, s.Hi, len(b), le.Uint32(b[len(b)-4:])}
}

// check returns an error if the manifest belongs to another shard or checkpoint. The error is not ErrCorrupt, because a
// user has probably renamed the file and can undo that.
func (m *Manifest) check(shard int, id ledger.CheckpointID) error {
	if m.Shard != shard || m.Timeline != id.Timeline || m.Step != id.Step {
		return fmt.Errorf("it is the checkpoint %d.%d of shard %d under another name", m.Timeline, m.Step, m.Shard)
	}
	return nil
}

// seal appends the seal to f. If tell is not nil, the disk takes the file meanwhile, so that tell learns how far it is.
func seal(f *os.File, tell Progress) error {
	if _, err := f.Seek(0, io.SeekEnd); err != nil {
		return err
	}
	if _, err := f.Write(append([]byte(sealMagic), format)); err != nil {
		return err
	}
	n, err := f.Seek(0, io.SeekCurrent)
	if err != nil {
		return err
	}
	crc, err := checksumInPieces(f, n, tell, func(at, n int64) error { return awaitWriteBack(f, at, n) })
	if err == nil {
		_, err = f.Write(le.AppendUint32(nil, crc))
	}
	return err
}

// checksum returns the CRC-32C of the first n bytes of f.
func checksum(f io.ReaderAt, n int64) (uint32, error) {
	h := crc32.New(castagnoli)
	_, err := io.Copy(h, io.NewSectionReader(f, 0, n))
	return h.Sum32(), err
}

func key(n int) []byte { return binary.BigEndian.AppendUint32(nil, uint32(n)) }

// checkSeal verifies f against the checksum in its seal and returns its format. The error describes any damage.
func checkSeal(f *os.File, tell Progress) (format int, err error) {
	format, n, err := sealed(f, tell)
	if err != nil {
		return 0, err
	}
	if format > 0 {
		return format, checkFormat(format, streamed)
	}
	lost, err := damage(io.NewSectionReader(f, 0, n))
	if err != nil {
		return 0, err
	}
	return 0, fmt.Errorf("%w: %s", ErrCorrupt, lost)
}

// sealed returns the format named in f's seal, and f's length. The format is 0 if the seal is missing or its checksum
// does not match the file.
func sealed(f *os.File, tell Progress) (format int, n int64, err error) {
	if n, err = f.Seek(0, io.SeekEnd); err != nil || n < int64(sealLen) {
		return 0, n, err
	}
	end := make([]byte, sealLen)
	if _, err := f.ReadAt(end, n-int64(sealLen)); err != nil {
		return 0, n, err
	}
	v, ok := bytes.CutPrefix(end, []byte(sealMagic))
	if !ok {
		return 0, n, nil
	}
	crc, err := checksumInPieces(f, n-4, tell, nil)
	if err != nil || crc != le.Uint32(v[1:]) {
		return 0, n, err
	}
	return int(v[0]), n, nil
}

// checkFormat returns an error that wraps ErrNewer if format v is beyond the newest one that this program reads.
func checkFormat(v, newest int) error {
	if v > newest {
		return fmt.Errorf("%w: its format is %d, this program reads up to %d", ErrNewer, v, newest)
	}
	return nil
}

func decodeManifest(b []byte) (*Manifest, error) {
	var m Manifest
	if err := json.Unmarshal(b, &m); err != nil {
		return nil, fmt.Errorf("%w: manifest: %w", ErrCorrupt, err)
	}
	if m.Format < 1 {
		return nil, fmt.Errorf("%w: the manifest names no format", ErrCorrupt)
	}
	return &m, checkFormat(m.Format, manifestFormat)
}

// guard calls f and converts panics to errors: those of bbolt, and faults on mapped pages that the disk cannot read.
func guard(f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		switch r := recover().(type) {
		case nil:
		case interface{ Addr() uintptr }:
			err = fmt.Errorf("cannot read a mapped page from the disk: %v", r)
		default:
			err = fmt.Errorf("%w: bbolt: %v", ErrCorrupt, r)
		}
	}()
	return f()
}
