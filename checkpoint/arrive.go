package checkpoint

import (
	"bufio"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"tributary/internal/core/ledger"
)

// PieceLen is the size in bytes of the pieces in which a job's initial checkpoint (step 0) is uploaded. It is well
// below the default message limit of a NATS server.
const PieceLen = 512 << 10

// Arrival is an upload of one shard's part of the initial checkpoint, which happens before the job exists. Pieces may
// arrive in any order and more than once. An interrupted sender compares checksums and sends only the missing pieces.
// Methods may be called concurrently: the digest names the file, so all writers write the same bytes.
type Arrival struct {
	Dir    Dir
	Shard  int
	Digest string // digest of all of the job's initial parameters
}

// Name returns the path of the upload's temporary file, which [Arrival.Keep] renames.
func (a Arrival) Name() string {
	return filepath.Join(a.Dir.Path, fmt.Sprintf(".first-%s.shard-%d", a.Digest, a.Shard))
}

// Sums returns the CRC-32C checksums of up to most uploaded pieces, starting at piece number from.
func (a Arrival) Sums(from, most int) (sums []uint32, err error) {
	f, err := os.Open(a.Name())
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close() // only read
	b := make([]byte, PieceLen)
	for len(sums) < most {
		n, err := f.ReadAt(b, int64(from+len(sums))*PieceLen)
		if n > 0 {
			sums = append(sums, crc32.Checksum(b[:n], castagnoli))
		}
		if errors.Is(err, io.EOF) {
			return sums, nil
		}
		if err != nil {
			return nil, err
		}
	}
	return sums, nil
}

// Put writes b as the piece with the given number.
func (a Arrival) Put(piece int, b []byte) error {
	f, err := os.OpenFile(a.Name(), os.O_CREATE|os.O_WRONLY, 0o644)
	if errors.Is(err, os.ErrNotExist) {
		if err := makeDir(a.Dir.Path); err != nil {
			return err
		}
		f, err = os.OpenFile(a.Name(), os.O_CREATE|os.O_WRONLY, 0o644)
	}
	if err != nil {
		return err
	}
	_, err = f.WriteAt(b, int64(piece)*PieceLen)
	return errors.Join(err, f.Close())
}

// Seal truncates the uploaded file to size bytes and reports whether it is complete and its checksum matches. If so, it
// syncs the file to disk. It also removes the shard's drafts, which the submitter has not used.
func (a Arrival) Seal(size int64) (whole bool, err error) {
	if err := a.removeDrafts(); err != nil {
		return false, err
	}
	f, err := os.OpenFile(a.Name(), os.O_RDWR, 0)
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if err := f.Truncate(size); err != nil { // an earlier upload may have been longer
		return false, err
	}
	if v, _, err := sealed(f, nil); err != nil || v != streamed {
		return false, err
	}
	if err := f.Sync(); err != nil {
		return false, err
	}
	return true, syncDir(a.Dir.Path)
}

// Write atomically creates the complete file from the sections that write adds to the stream.
func (a Arrival) Write(write func(*Stream) error) error {
	if err := makeDir(a.Dir.Path); err != nil {
		return err
	}
	return replace(a.Name(), func(f *os.File) error {
		w := bufio.NewWriterSize(f, PieceLen)
		s := NewStream(w, a.Shard, ledger.CheckpointID{})
		if err := write(s); err != nil {
			return err
		}
		return errors.Join(s.Close(), w.Flush())
	})
}

// Kept reports whether the folder already holds this shard's part of the job's initial checkpoint.
func (a Arrival) Kept() bool {
	_, err := os.Stat(a.Dir.file(a.Shard, ledger.CheckpointID{}))
	return err == nil && a.Dir.Serves(a.Shard)
}

// Whole reports whether the upload is complete, either in its temporary file or as the job's initial checkpoint.
func (a Arrival) Whole() (bool, error) {
	if a.Kept() {
		return true, nil
	}
	f, err := os.Open(a.Name())
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	v, _, err := sealed(f, nil)
	return v == streamed, errors.Join(err, f.Close())
}

// Keep turns a complete upload into the initial checkpoint of the folder's job, which now exists, and reports whether
// that checkpoint is in place. fresh means that the job has recorded no checkpoint yet; only then may Keep claim the
// folder for the shard with [Dir.Mark].
func (a Arrival) Keep(fresh bool) (bool, error) {
	if whole, err := a.Whole(); !whole || err != nil || a.Kept() {
		return whole, err
	}
	if !fresh && !a.Dir.Serves(a.Shard) {
		return false, nil
	}
	if err := a.Dir.Mark(a.Shard); err != nil { // moves aside the files of an older job with this name
		return false, err
	}
	if err := os.Rename(a.Name(), a.Dir.file(a.Shard, ledger.CheckpointID{})); err != nil {
		return false, err
	}
	return true, syncDir(a.Dir.Path)
}

// Serves reports whether the folder is marked as holding the given shard of this job. It is false for the folder of an
// older job, and for the mount point of a missing disk.
func (d Dir) Serves(shard int) bool {
	was, err := os.ReadFile(d.mark(shard))
	return err == nil && d.ours(was)
}

// Remove deletes the upload's temporary file, and the job's folder if it is then empty.
func (a Arrival) Remove() error {
	err := os.Remove(a.Name())
	os.Remove(a.Dir.Path) // fails harmlessly if the folder is not empty
	return err
}

// Arrivals returns the uploads below the server folder root that have not been modified for the duration quiet.
func Arrivals(root string, quiet time.Duration) (all []Arrival, err error) {
	jobs, err := os.ReadDir(root)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	for _, j := range jobs {
		if !j.IsDir() {
			continue
		}
		d := Dir{Path: filepath.Join(root, j.Name())}
		begins := func(name string) bool { return strings.HasPrefix(name, ".first-") }
		err = errors.Join(err, d.each(begins, func(path string) error {
			info, err := os.Stat(path)
			if err != nil || time.Since(info.ModTime()) < quiet {
				return err
			}
			a := Arrival{Dir: d}
			digest, shard, _ := strings.Cut(strings.TrimPrefix(filepath.Base(path), ".first-"), ".shard-")
			if a.Shard, err = strconv.Atoi(shard); err != nil {
				return nil // not an upload
			}
			a.Digest = digest
			all = append(all, a)
			return nil
		}))
	}
	return all, err
}
