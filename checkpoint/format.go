package checkpoint

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"go.etcd.io/bbolt"

	"tributary/ledger"
	"tributary/snapshot"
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
	format       = 1
	mark         = "TRIBSECT"
	sealMagic    = "TRIBCUT"
	sealLen      = len(sealMagic) + 1 + 4 // the same in later formats
	manifestName = "manifest"
	// txBytes limits the size of a bbolt transaction, and so the extra memory that a write needs.
	txBytes = 16 << 20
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

// writeCheckpoint writes the sections, the manifest and the seal to the empty file f. The caller syncs f.
func writeCheckpoint(f *os.File, m *Manifest, sections []snapshot.Section) error {
	if err := guard(func() error { return writeSections(f, m, sections) }); err != nil {
		return err
	}
	return seal(f)
}

func seal(f *os.File) error {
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
	crc, err := checksum(f, n)
	if err == nil {
		_, err = f.Write(le.AppendUint32(nil, crc))
	}
	return err
}

// checksum returns the CRC-32C of the first n bytes of f.
func checksum(f *os.File, n int64) (uint32, error) {
	h := crc32.New(castagnoli)
	_, err := io.Copy(h, io.NewSectionReader(f, 0, n))
	return h.Sum32(), err
}

// blank caches the initial pages that bbolt writes and syncs in an empty file. Writing them ourselves avoids that sync,
// which makes saving a small checkpoint twice as fast.
var blank atomic.Pointer[[]byte]

func writeSections(f *os.File, m *Manifest, sections []snapshot.Section) error {
	size := 0
	for i := range sections {
		size += sectionLen(&sections[i])
	}
	if b := blank.Load(); b != nil {
		if _, err := f.Write(*b); err != nil {
			return err
		}
	}
	// The file is not read before its seal is synced, so bbolt need not sync. InitialMmapSize avoids remapping.
	db, err := bbolt.Open(f.Name(), 0o644, &bbolt.Options{NoSync: true, NoGrowSync: true, InitialMmapSize: 2 * size})
	if err != nil {
		return err
	}
	if blank.Load() == nil {
		b := make([]byte, usedBytes(db))
		if _, err := f.ReadAt(b, 0); err != nil {
			return errors.Join(err, db.Close())
		}
		blank.Store(&b)
	}
	for n := 0; n <= len(sections) && err == nil; {
		err = db.Update(func(tx *bbolt.Tx) error {
			// Each transaction has its own bucket. In a shared bucket the next transaction would rewrite the last page,
			// and stale copies of pages hide damage.
			b, err := tx.CreateBucket(key(n))
			if err != nil {
				return err
			}
			b.FillPercent = 1 // nothing is ever inserted
			for size := 0; n <= len(sections) && size < txBytes; n++ {
				v, err := m.encode(n, sections)
				if err != nil {
					return err
				}
				if err := b.Put(key(n), v); err != nil {
					return err
				}
				size += len(v)
			}
			return nil
		})
	}
	used := usedBytes(db)
	if err := errors.Join(err, db.Close()); err != nil {
		return err
	}
	return f.Truncate(used)
}

// usedBytes returns the length of the pages that a database has written. On Windows the file is longer, because bbolt
// extends it to the size of its memory map (mmap in bolt_windows.go).
func usedBytes(db *bbolt.DB) (n int64) {
	_ = db.View(func(tx *bbolt.Tx) error { n = tx.Size(); return nil }) // it fails only for a closed database
	return n
}

// encode returns the database value for section n and adds its entry to m. If n is len(sections), it returns the
// encoded manifest instead.
func (m *Manifest) encode(n int, sections []snapshot.Section) ([]byte, error) {
	if n == len(sections) {
		js, err := json.Marshal(m)
		return appendSection([]byte(mark), &snapshot.Section{Name: manifestName, Raw: js}), err
	}
	s := &sections[n]
	v := appendSection(append(make([]byte, 0, len(mark)+sectionLen(s)), mark...), s)
	m.Sections = append(m.Sections, entry(s, v[len(mark):]))
	return v, nil
}

func key(n int) []byte { return binary.BigEndian.AppendUint32(nil, uint32(n)) }

// readCheckpoint reads and verifies a whole checkpoint file. If the file is damaged, the error wraps [ErrCorrupt] and
// names the lost sections. Any other error means that the file cannot be read now, or not by this version.
func readCheckpoint(name string) (*Manifest, []snapshot.Section, error) {
	if isLegacy(name) {
		return readLegacy(name)
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, nil, err
	}
	defer f.Close() // only read
	v, err := checkSeal(f)
	if err != nil {
		return nil, nil, err
	}
	read := readPages
	if v == streamed {
		read = readStream
	}
	var all []snapshot.Section
	var entries []Entry
	if err := guard(func() (err error) { all, entries, err = read(f); return err }); err != nil {
		return nil, nil, err
	}
	n := len(all) - 1
	if n < 0 || all[n].Name != manifestName {
		return nil, nil, fmt.Errorf("%w: no manifest", ErrCorrupt)
	}
	m, err := decodeManifest(all[n].Raw)
	if err == nil && !slices.Equal(m.Sections, entries[:n]) {
		err = fmt.Errorf("%w: other sections than in the manifest", ErrCorrupt)
	}
	return m, all[:n], err
}

// checkSeal verifies f against the checksum in its seal and returns its format. The error describes any damage.
func checkSeal(f *os.File) (format int, err error) {
	format, n, err := sealed(f)
	if err != nil {
		return 0, err
	}
	if format > 0 {
		return format, checkFormat(format)
	}
	b, err := io.ReadAll(io.NewSectionReader(f, 0, n))
	if err != nil {
		return 0, err
	}
	return 0, fmt.Errorf("%w: %s", ErrCorrupt, damage(b))
}

// sealed returns the format named in f's seal, and f's length. The format is 0 if the seal is missing or its checksum
// does not match the file.
func sealed(f *os.File) (format int, n int64, err error) {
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
	crc, err := checksum(f, n-4)
	if err != nil || crc != le.Uint32(v[1:]) {
		return 0, n, err
	}
	return int(v[0]), n, nil
}

// checkFormat returns an error that wraps ErrNewer if format v is newer than this program supports.
func checkFormat(v int) error {
	if v > streamed {
		return fmt.Errorf("%w: its format is %d, this program reads up to %d", ErrNewer, v, streamed)
	}
	return nil
}

// view opens f, whose seal has been verified, as a bbolt database and calls read in a read-only transaction.
func view(f *os.File, read func(*bbolt.Tx) error) error {
	// bbolt must map the verified file, even if its name now refers to another one. It also closes f.
	db, err := bbolt.Open(f.Name(), 0, &bbolt.Options{ReadOnly: true, Timeout: time.Second,
		OpenFile: func(string, int, os.FileMode) (*os.File, error) { return f, nil }})
	if err != nil {
		return err
	}
	defer db.Close() // only read
	return db.View(read)
}

// readPages returns all sections of the bbolt file f, with their manifest entries.
func readPages(f *os.File) (all []snapshot.Section, entries []Entry, err error) {
	err = view(f, func(tx *bbolt.Tx) error {
		return tx.ForEach(func(_ []byte, b *bbolt.Bucket) error {
			return b.ForEach(func(k, v []byte) error {
				s, e, rest, err := unmark(v)
				if err != nil {
					return err
				}
				if len(rest) > 0 || !bytes.Equal(k, key(len(all))) {
					return fmt.Errorf("%w: section %x comes after %d others", ErrCorrupt, k, len(all))
				}
				all, entries = append(all, s), append(entries, e)
				return nil
			})
		})
	})
	return all, entries, err
}

func decodeManifest(b []byte) (*Manifest, error) {
	var m Manifest
	if err := json.Unmarshal(b, &m); err != nil {
		return nil, fmt.Errorf("%w: manifest: %w", ErrCorrupt, err)
	}
	if m.Format < 1 {
		return nil, fmt.Errorf("%w: the manifest names no format", ErrCorrupt)
	}
	return &m, checkFormat(m.Format)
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

// damage describes which sections are lost in b, the contents of a corrupt checkpoint file. It finds the intact
// sections by their marks, without bbolt.
func damage(b []byte) string {
	var m *Manifest
	whole := map[Entry]bool{}
	for at := bytes.Index(b, []byte(mark)); at >= 0; at = bytes.Index(b, []byte(mark)) {
		s, e, rest, err := unmark(b[at:])
		if err != nil {
			b = b[at+len(mark):]
			continue
		}
		b = rest
		whole[e] = true
		if s.Name == manifestName {
			if m, err = decodeManifest(s.Raw); err != nil {
				return err.Error()
			}
		}
	}
	if m == nil {
		return fmt.Sprintf("its manifest is lost; %d sections are whole", len(whole))
	}
	var lost []string
	for _, e := range m.Sections {
		if !whole[e] {
			lost = append(lost, e.String())
		}
	}
	switch n := len(lost); {
	case n == 0:
		return "bbolt's own pages or the seal; all sections are whole"
	case n > 3:
		lost = append(lost[:3], fmt.Sprintf("%d more", n-3))
	}
	return strings.Join(lost, ", ")
}
