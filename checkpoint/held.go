package checkpoint

import (
	"errors"
	"fmt"
	"io"
	"os"

	"go.etcd.io/bbolt"

	"tributary/internal/core/ledger"
	"tributary/internal/core/snapshot"
)

// Held is an open checkpoint file, which stays readable after the job has removed it.
type Held struct {
	Size int64
	Seal uint32 // Copies of a file have the same seal.

	dir      Dir
	part     ledger.Part
	f, paged *os.File // bbolt closes the file that it maps, so it gets its own
	contents *contents
}

// Hold opens the file of the checkpoint part p without reading it. The caller must close the result.
func (d Dir) Hold(p ledger.Part) (h *Held, err error) {
	h = &Held{dir: d, part: p}
	name := d.where(p.Shard, p.Cut)
	if h.f, err = os.Open(name); err != nil {
		return nil, err
	}
	if h.paged, err = os.Open(name); err == nil {
		h.Size, err = h.f.Seek(0, io.SeekEnd)
	}
	if err != nil {
		h.Close()
		return nil, err
	}
	h.Seal = sealOf(h.f)
	return h, nil
}

// Verify reads the whole file, checks it as [Dir.Read] does, and returns the entries of its sections. It must be called
// once, before [Held.Section]. tell may be nil.
func (h *Held) Verify(tell Progress) ([]Entry, error) {
	places, err := h.places(tell)
	if err == nil {
		h.contents, err = contentsAt(places)
	}
	if err == nil {
		err = errors.Join(h.contents.check(h.part.Shard, h.part.Cut), h.dir.checkJob(h.contents.Manifest))
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", h.f.Name(), err)
	}
	return h.contents.Sections, nil
}

// places verifies the file's seal and returns the places of its sections, which stay valid until the file is closed.
func (h *Held) places(tell Progress) (places []*io.SectionReader, err error) {
	v, err := checkSeal(h.paged, tell)
	if err != nil {
		return nil, err
	}
	if v == streamed {
		return streamPlaces(h.f)
	}
	err = guard(func() error {
		return view(h.paged, func(tx *bbolt.Tx) (err error) {
			places, err = pagePlaces(h.f, tx)
			return err
		})
	})
	return places, err
}

// Section reads and verifies the section with entry i. Calls must not be concurrent.
func (h *Held) Section(i int) (snapshot.Section, error) {
	if i < 0 || i >= len(h.contents.Sections) {
		return snapshot.Section{}, fmt.Errorf("%s has no section %d", h.f.Name(), i)
	}
	return h.contents.section(i)
}

// Piece returns up to [PieceLen] bytes of the file from the given offset.
func (h *Held) Piece(at int64) ([]byte, error) {
	if at < 0 || at > h.Size {
		return nil, fmt.Errorf("%s has %d bytes, and none at %d", h.f.Name(), h.Size, at)
	}
	b := make([]byte, min(PieceLen, h.Size-at))
	_, err := h.f.ReadAt(b, at)
	return b, err
}

// Close closes the file, which also ends a verification.
func (h *Held) Close() {
	h.f.Close()     // It was only read.
	h.paged.Close() // bbolt may have closed it.
}

// FileName returns the name of the file of a checkpoint part in its job's folder.
func FileName(p ledger.Part) string { return Dir{}.file(p.Shard, p.Cut) }

// MarkerName returns the name of a shard's marker file in its job's folder; see [Dir.Mark].
func MarkerName(shard int) string { return Dir{}.mark(shard) }
