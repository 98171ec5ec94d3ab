package checkpoint

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"
	"unsafe"

	"go.etcd.io/bbolt"

	"tributary/internal/core/ledger"
	"tributary/internal/core/snapshot"
)

// Read reads one shard's part of checkpoint id like [Dir.Load], but holds only one section in memory at a time. It
// verifies the whole file first, and then calls each for the sections that want accepts; a nil want accepts all. An
// error from each ends the read.
func (d Dir) Read(shard int, id ledger.CheckpointID, want func(Entry) bool, each func(snapshot.Section) error) error {
	if err := d.marked(shard); err != nil {
		return err
	}
	name := d.where(shard, id)
	err := open(name, d.Verifying, func(c *contents) (err error) {
		if err := c.check(shard, id); err != nil {
			return err
		}
		if err := d.checkJob(c.Manifest); err != nil {
			return err
		}
		return c.each(want, each)
	})
	var path *os.PathError
	if err != nil && !errors.As(err, &path) { // a PathError already names the file
		err = fmt.Errorf("%s: %w", name, err)
	}
	return err
}

// contents is an open checkpoint file whose seal has been verified.
type contents struct {
	*Manifest
	section func(i int) (snapshot.Section, error) // reads and verifies the section with entry i of the manifest
}

// each calls f for the sections that want accepts, or for all if want is nil.
func (c *contents) each(want func(Entry) bool, f func(snapshot.Section) error) error {
	for i, e := range c.Sections {
		if want != nil && !want(e) {
			continue
		}
		s, err := c.section(i)
		if err == nil {
			err = f(s)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// open verifies the named checkpoint file against its seal and calls use with its contents. If the file is damaged, the
// error wraps [ErrCorrupt] and names the lost sections. Any other error means that the file cannot be read now, or not
// by this version. tell may be nil.
func open(name string, tell Progress, use func(*contents) error) error {
	if isLegacy(name) {
		c, err := readLegacy(name)
		if err != nil {
			return err
		}
		return use(c)
	}
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close() // only read
	v, err := checkSeal(f, tell)
	if err != nil {
		return err
	}
	found := func(places []*io.SectionReader, err error) error {
		if err != nil {
			return err
		}
		c, err := contentsAt(places)
		if err != nil {
			return err
		}
		return use(c)
	}
	if v == streamed {
		return found(streamPlaces(f))
	}
	return guard(func() error { return view(f, func(tx *bbolt.Tx) error { return found(pagePlaces(f, tx)) }) })
}

// readManifest verifies the named file's checksum and returns its manifest.
func readManifest(name string) (m *Manifest, err error) {
	err = open(name, nil, func(c *contents) error { m = c.Manifest; return nil })
	return m, err
}

var errUnlisted = fmt.Errorf("%w: other sections than in the manifest", ErrCorrupt)

// contentsAt returns the contents of a file whose marked sections are at the given places, with the manifest last.
func contentsAt(places []*io.SectionReader) (*contents, error) {
	var buf []byte
	read := func(i int) (s snapshot.Section, e Entry, err error) {
		buf = slices.Grow(buf[:0], int(places[i].Size()))[:places[i].Size()]
		if _, err := io.ReadFull(io.NewSectionReader(places[i], 0, places[i].Size()), buf); err != nil {
			return s, e, err
		}
		s, e, rest, err := unmark(buf)
		if err == nil && len(rest) > 0 {
			err = fmt.Errorf("%w: a value with more than a section comes after %d others", ErrCorrupt, i)
		}
		return s, e, err
	}
	n := len(places) - 1
	if n < 0 {
		return nil, fmt.Errorf("%w: no manifest", ErrCorrupt)
	}
	last, _, err := read(n)
	if err != nil {
		return nil, err
	}
	if last.Name != manifestName {
		return nil, fmt.Errorf("%w: no manifest", ErrCorrupt)
	}
	m, err := decodeManifest(last.Raw)
	if err != nil {
		return nil, err
	}
	if len(m.Sections) != n {
		for i := range n { // a damaged section is the more useful message
			if _, _, err := read(i); err != nil {
				return nil, err
			}
		}
		return nil, errUnlisted
	}
	return &contents{m, func(i int) (snapshot.Section, error) {
		s, e, err := read(i)
		if err == nil && e != m.Sections[i] {
			err = errUnlisted
		}
		return s, err
	}}, nil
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

// pagePlaces returns the places of the values in the bbolt file f, which are valid during tx. They are read from f and
// not through bbolt's memory map, whose pages would stay in the memory of the process until the whole file is there.
func pagePlaces(f *os.File, tx *bbolt.Tx) (places []*io.SectionReader, err error) {
	start, size := tx.DB().Info().Data, uintptr(tx.Size())
	err = tx.ForEach(func(_ []byte, b *bbolt.Bucket) error {
		defer evictPages(tx)
		return b.ForEach(func(k, v []byte) error {
			if !bytes.Equal(k, key(len(places))) {
				return fmt.Errorf("%w: section %x comes after %d others", ErrCorrupt, k, len(places))
			}
			if at := uintptr(unsafe.Pointer(unsafe.SliceData(v))) - start; at < size && uintptr(len(v)) <= size-at {
				places = append(places, io.NewSectionReader(f, int64(at), int64(len(v))))
			} else { // bbolt copies small buckets
				places = append(places, io.NewSectionReader(bytes.NewReader(v), 0, int64(len(v))))
			}
			return nil
		})
	})
	return places, err
}
