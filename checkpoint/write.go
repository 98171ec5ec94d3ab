package checkpoint

import (
	"encoding/json"
	"errors"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"go.etcd.io/bbolt"

	"tributary/internal/base/atomicfile"
	"tributary/internal/core/ledger"
	"tributary/internal/core/snapshot"
)

// Writer writes one shard's part of a checkpoint in batches of sections, so that the whole part is never in memory. The
// file gets its name in [Writer.Commit]. After an error the caller must call [Writer.Discard].
type Writer struct {
	name  string
	pages pageWriter
	seal  uint32
}

// Create begins one shard's part of checkpoint id.
func (d Dir) Create(shard int, id ledger.CheckpointID) (*Writer, error) {
	if err := d.marked(shard); err != nil {
		return nil, err
	}
	return d.create(d.file(shard, id), shard, id)
}

func (d Dir) create(name string, shard int, id ledger.CheckpointID) (*Writer, error) {
	f, err := atomicfile.Create(name, fileMode)
	if err != nil {
		return nil, err
	}
	return &Writer{name: name, pages: pageWriter{f: f, syncing: d.Syncing, m: &Manifest{Format: manifestFormat, Timeline: id.Timeline, Step: id.Step, Shard: shard, Job: d.Job}}}, nil
}

// Add writes the sections, which the caller may change afterwards.
func (w *Writer) Add(sections []snapshot.Section) error { return w.pages.write(sections, false) }

// Commit writes the last sections, syncs the file and gives it its name.
func (w *Writer) Commit(sections []snapshot.Section) error {
	if err := w.pages.finish(sections); err != nil {
		return err
	}
	w.seal = sealOf(w.pages.f)
	return atomicfile.Install(w.pages.f, w.name)
}

// Seal returns the checksum of the whole file after [Writer.Commit]. Equal batches give equal seals.
func (w *Writer) Seal() uint32 { return w.seal }

// Discard removes the unfinished file. It does nothing after a successful [Writer.Commit], or if w is nil.
func (w *Writer) Discard() {
	if w != nil {
		_ = w.pages.close() // the contents no longer matter
		atomicfile.Discard(w.pages.f)
	}
}

// pageWriter fills an empty file with a bbolt database of sections, the manifest and the seal.
type pageWriter struct {
	f  *os.File
	m  *Manifest
	db *bbolt.DB // nil before the first write and after close

	syncing Progress // may be nil
}

// blank caches the initial pages that bbolt writes and syncs in an empty file. Writing them ourselves avoids that sync,
// which makes saving a small checkpoint twice as fast.
var blank atomic.Pointer[[]byte]

// open opens the database with room in its memory map for size bytes.
func (w *pageWriter) open(size int) (err error) {
	if b := blank.Load(); b != nil {
		if _, err := w.f.Write(*b); err != nil {
			return err
		}
	}
	// The file is not read before its seal is synced, so bbolt need not sync.
	if w.db, err = bbolt.Open(w.f.Name(), 0o644, &bbolt.Options{NoSync: true, NoGrowSync: true, InitialMmapSize: 2 * size}); err != nil {
		return err
	}
	if blank.Load() == nil {
		b := make([]byte, usedBytes(w.db))
		if _, err := w.f.ReadAt(b, 0); err != nil {
			return err
		}
		blank.Store(&b)
	}
	return nil
}

func (w *pageWriter) close() (err error) {
	if w.db != nil {
		err, w.db = w.db.Close(), nil
	}
	return err
}

// write adds the sections to the database, followed by the manifest if last is true.
func (w *pageWriter) write(sections []snapshot.Section, last bool) error {
	return guard(func() (err error) {
		if w.db == nil {
			size := 0
			for i := range sections {
				size += sectionLen(&sections[i])
			}
			err = w.open(size)
		}
		for err == nil && (len(sections) > 0 || last) {
			n := 0
			for size := 0; n < len(sections) && size < txBytes; n++ {
				size += sectionLen(&sections[n])
			}
			ends := last && n == len(sections)
			err = w.transact(sections[:n], ends)
			sections, last = sections[n:], last && !ends
		}
		return err
	})
}

// transactions limits the transactions in progress in this process. Each holds its sections twice more in memory, so
// without a limit that memory would grow with the number of shards.
var transactions = make(chan struct{}, 4)

// encoded holds buffers for the encoded sections of a transaction, which bbolt needs until it has committed.
var encoded = sync.Pool{New: func() any { return new([]byte) }}

// transact writes the sections in one transaction, followed by the manifest if last is true.
func (w *pageWriter) transact(sections []snapshot.Section, last bool) error {
	transactions <- struct{}{}
	defer func() { <-transactions }()
	size := 0
	for i := range sections {
		size += len(mark) + sectionLen(&sections[i])
	}
	buf := encoded.Get().(*[]byte)
	defer encoded.Put(buf)
	*buf = slices.Grow((*buf)[:0], size)
	return w.db.Update(func(tx *bbolt.Tx) error {
		// Each transaction has its own bucket. In a shared bucket the next transaction would rewrite the last page, and
		// stale copies of pages hide damage.
		b, err := tx.CreateBucket(key(len(w.m.Sections)))
		if err != nil {
			return err
		}
		if len(w.m.Sections) > 0 {
			evictPages(tx)
		}
		b.FillPercent = 1 // nothing is ever inserted
		for i := range sections {
			s, at := &sections[i], len(*buf)
			*buf = appendSection(append(*buf, mark...), s)
			v := (*buf)[at:]
			if err := b.Put(key(len(w.m.Sections)), v); err != nil {
				return err
			}
			w.m.Sections = append(w.m.Sections, entry(s, v[len(mark):]))
		}
		if !last {
			return nil
		}
		js, err := json.Marshal(w.m)
		if err != nil {
			return err
		}
		return b.Put(key(len(w.m.Sections)), appendSection([]byte(mark), &snapshot.Section{Name: manifestName, Raw: js}))
	})
}

// finish writes the last sections, the manifest and the seal. The caller syncs the file.
func (w *pageWriter) finish(sections []snapshot.Section) error {
	if err := w.write(sections, true); err != nil {
		return errors.Join(err, w.close())
	}
	used := usedBytes(w.db)
	if err := w.close(); err != nil {
		return err
	}
	if err := w.f.Truncate(used); err != nil {
		return err
	}
	return seal(w.f, w.syncing)
}

// usedBytes returns the length of the pages that a database has written. On Windows the file is longer, because bbolt
// extends it to the size of its memory map (mmap in bolt_windows.go).
func usedBytes(db *bbolt.DB) (n int64) {
	_ = db.View(func(tx *bbolt.Tx) error { n = tx.Size(); return nil }) // it fails only for a closed database
	return n
}
