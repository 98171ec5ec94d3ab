package checkpoint

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"tributary/internal/core/ledger"
)

// A replica of a checkpoint file on another server has the same name and the same bytes.

// List calls found for each of the job's files whose checkpoint wanted accepts, including those in left-behind. It
// passes the checksum in the file's seal (trailer), or 0 if there is none, and does not verify it.
func (d Dir) List(wanted func(ledger.CheckpointID) bool, found func(p ledger.Part, seal uint32)) (err error) {
	serves := map[int]bool{}
	for _, in := range []string{filepath.Join(d.Path, leftBehind), d.Path} {
		err = errors.Join(err, Dir{Path: in}.each(func(string) bool { return true }, func(name string) error {
			id, shard, ok := parseName(name)
			if !ok || shard < 0 || shard >= ledger.MaxShards || !wanted(id) {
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

// DropCopies applies [Dir.Drop] to each of the job's shards in the folder for which but returns false. For all shards,
// it moves the files of retained checkpoints out of left-behind.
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

// ReadAt reads up to len(b) bytes at offset at of the checkpoint file p, and returns them with the file's size. p
// consists only of numbers, so a peer cannot request a file outside the folder.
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

// Receive atomically stores what fill writes as the checkpoint file p, replacing any existing one, and returns its
// checksum. If the data is incomplete or belongs to another part or job, the error wraps [ErrCorrupt] and nothing
// changes.
func (d Dir) Receive(p ledger.Part, fill func(io.WriterAt) error) (seal uint32, err error) {
	if err := d.Mark(p.Shard); err != nil {
		return 0, err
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
