package checkpoint

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"go.etcd.io/bbolt"

	"tributary/ledger"
)

// A copy of a checkpoint's file on another server is the same bytes under the same name.

// List calls found for the job's files of those cuts that are wanted, also of those left behind, with the
// checksums in their seals; 0 for a file without one. It verifies none. Files of the first version do not
// say whose they are, and are not offered.
func (d Dir) List(wanted func(ledger.CutID) bool, found func(p ledger.Part, seal uint32)) (err error) {
	serves := map[int]bool{}
	for _, in := range []string{filepath.Join(d.Path, leftBehind), d.Path} {
		err = errors.Join(err, Dir{Path: in}.each(func(string) bool { return true }, func(name string) error {
			id, shard, ok := parseName(name)
			if !ok || isFirst(name) || shard < 0 || shard >= ledger.MaxShards || !wanted(id) {
				return nil
			}
			if _, known := serves[shard]; !known {
				serves[shard] = d.Serves(shard)
			}
			f, err := os.Open(name)
			if err != nil {
				return err
			}
			if serves[shard] {
				found(ledger.Part{Cut: id, Shard: shard}, sealOf(f))
			}
			return f.Close()
		}))
	}
	return err
}

func sealOf(f *os.File) uint32 {
	end := make([]byte, sealLen)
	if _, err := f.Seek(-int64(sealLen), io.SeekEnd); err != nil {
		return 0
	}
	if _, err := io.ReadFull(f, end); err != nil || !bytes.HasPrefix(end, []byte(sealMagic)) {
		return 0
	}
	return le.Uint32(end[sealLen-4:])
}

// DropCopies is [Dir.Drop] for all the job's shards in the folder but some. For all shards, it moves
// the files of kept checkpoints out of left-behind.
func (d Dir) DropCopies(kept *ledger.Kept, but func(shard int) bool) error {
	return errors.Join(d.bringBack(kept), d.each(func(string) bool { return true }, func(name string) error {
		switch id, shard, ok := parseName(name); {
		case !ok || but(shard) || !kept.LeftBehind(id) && !kept.Obsolete(id) || !d.Serves(shard):
			return nil
		case kept.LeftBehind(id):
			return d.putAside(name)
		}
		return os.Remove(name)
	}))
}

// ReadAt reads from a file of the job as much as b takes, and returns that with the file's length.
// The file is named by numbers alone, so none outside the folder can be asked for.
func (d Dir) ReadAt(p ledger.Part, b []byte, at int64) (piece []byte, size int64, err error) {
	f, err := os.Open(d.where(p.Shard, p.Cut))
	if err != nil {
		return nil, 0, err
	}
	defer f.Close() // only read
	if size, err = f.Seek(0, io.SeekEnd); err != nil {
		return nil, 0, err
	}
	if at < 0 || at > size {
		return nil, 0, fmt.Errorf("%s has %d bytes, and none at %d", f.Name(), size, at)
	}
	b = b[:min(int64(len(b)), size-at)]
	_, err = f.ReadAt(b, at)
	return b, size, err
}

// Receive makes what fill writes the file of a part, in place of any that is there, and returns its seal.
// If it is not whole, or of another part or job, the error wraps [ErrCorrupt] and nothing changes.
func (d Dir) Receive(p ledger.Part, fill func(io.WriterAt) error) (seal uint32, err error) {
	if d.marked(p.Shard) != nil || !d.Serves(p.Shard) { // the former adopts files of the first version
		if err := d.Mark(p.Shard); err != nil {
			return 0, err
		}
	}
	err = replace(d.file(p.Shard, p.Cut), func(f *os.File) error {
		if err := fill(f); err != nil {
			return err
		}
		m, err := readManifest(f.Name())
		if err != nil {
			return err
		}
		if err := errors.Join(m.check(p.Shard, p.Cut), d.checkJob(m)); err != nil {
			return fmt.Errorf("%w: %w", ErrCorrupt, err)
		}
		seal = sealOf(f)
		return nil
	})
	return seal, err
}

// readManifest compares a file with its seal and returns its manifest. Of a database it decodes
// nothing else.
func readManifest(name string) (m *Manifest, err error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close() // only read
	if v, _, err := sealed(f); err != nil || v != format {
		m, _, err = readCut(name)
		return m, err
	}
	err = guard(func() error {
		return view(f, func(tx *bbolt.Tx) error {
			bucket, _ := tx.Cursor().Last()
			_, v := tx.Bucket(bucket).Cursor().Last()
			s, _, _, err := unmark(v)
			if err == nil {
				m, err = decodeManifest(s.Raw)
			}
			return err
		})
	})
	return m, err
}
