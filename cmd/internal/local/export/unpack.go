package export

import (
	"archive/tar"
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"

	"tributary/checkpoint"
	"tributary/internal/core/ledger"
	"tributary/job"
	"tributary/job/plan"
	"tributary/measure"
)

// ErrEmpty is returned by [OpenBackup] for an input without any bytes.
var ErrEmpty = errors.New("it is empty")

// maxText is the maximum size in bytes of a backup entry that is read into memory.
const maxText = 16 << 20

// BackupReader reads a backup. It accepts only the entries that [Backup] writes, in their order, so no entry can name
// a file outside the job's folder.
type BackupReader struct {
	Record     *job.Record
	Plan       *plan.Pipeline
	Checkpoint ledger.CheckpointID
	State      *ledger.State // of the job at Checkpoint
	Slowest    uint64        // the number of steps that every rank has made in Checkpoint

	in      *countingReader
	tar     *tar.Reader
	folder  string
	parts   int
	texts   map[string][]byte // the entries that OpenBackup has read
	entries []entry
}

type countingReader struct {
	r        io.Reader
	n        int64
	progress func(string)
}

func (c *countingReader) Read(b []byte) (int, error) {
	n, err := c.r.Read(b)
	c.n += int64(n)
	c.progress("reading the backup: " + measure.FormatBytes(c.n))
	return n, err
}

// OpenBackup reads the start of a backup, which describes its job and its checkpoint.
func OpenBackup(r io.Reader, progress func(string)) (*BackupReader, error) {
	b := &BackupReader{in: &countingReader{r: r, progress: progress}, texts: map[string][]byte{}}
	b.tar = tar.NewReader(b.in)
	text, err := b.readText(LabelFile)
	if errors.Is(err, io.ErrUnexpectedEOF) && b.in.n == 0 {
		return nil, ErrEmpty
	} else if err != nil {
		return nil, err
	}
	var format int
	switch b.Record, format, err = decodeLabel(text); {
	case format > backupFormat:
		err = job.ErrNewer
	case err == nil && b.Record.Name != b.folder:
		err = fmt.Errorf("it describes job %.64q", b.Record.Name)
	case err == nil:
		b.Plan, err = plan.Compile(b.Record) // Compile also validates the job's name.
	}
	if err != nil {
		return nil, b.bad(LabelFile, err)
	}
	if text, err = b.readText(decisionsFile); err != nil {
		return nil, err
	}
	decided, err := ledger.DecodeRecord(text)
	if err != nil {
		return nil, b.bad(decisionsFile, err)
	}
	b.Checkpoint, b.parts = decided.Newest(), decided.Parts(decided.Newest(), b.Plan.Shards)
	b.State = decided.Sum()
	b.Slowest = decided.SavedSteps()
	return b, nil
}

// NewerThan reports whether the backup has steps that a folder of the same job with the given progress lacks.
func (b *BackupReader) NewerThan(folder ledger.Progress) bool {
	if order := cmp.Or(cmp.Compare(b.Slowest, folder.Step-folder.Lag), cmp.Compare(b.Checkpoint.Step, folder.Step)); order != 0 {
		return order > 0
	}
	// The ranks between the slowest and the fastest may have advanced in a later timeline.
	return folder.Lag > 0 && b.Checkpoint.Timeline > folder.Timeline
}

func decodeLabel(text []byte) (rec *job.Record, format int, err error) {
	var l label
	if err = json.Unmarshal(text, &l); err == nil {
		rec, err = job.DecodeRecord(l.Record)
	}
	return rec, l.Backup, err
}

// JobIn returns the record of the job whose folder on a server is dir.
func JobIn(dir string) (*job.Record, error) {
	text, err := os.ReadFile(filepath.Join(dir, LabelFile))
	if err != nil {
		return nil, err
	}
	return JobOf(text)
}

// JobOf returns the record in the contents of a [LabelFile].
func JobOf(text []byte) (*job.Record, error) {
	rec, _, err := decodeLabel(text)
	return rec, err
}

func (b *BackupReader) bad(name string, why error) error {
	return fmt.Errorf("entry %.100q: %w", path.Join(b.folder, name), why)
}

// read copies the next entry to w. It must be a regular file with the given name and at most limit bytes.
func (b *BackupReader) read(name string, limit int64, w io.Writer) error {
	h, err := b.tar.Next()
	if err == nil && b.folder == "" {
		b.folder = path.Dir(h.Name)
	}
	sum := sha256.New()
	switch {
	case errors.Is(err, tar.ErrHeader):
		err = errors.New("it has no tar header, so the input is damaged or not a file of tributary backup, or must be decompressed first")
	case err != nil:
	case h.Name != path.Join(b.folder, name):
		err = fmt.Errorf("%.100q is in its place, so the input is not a file of tributary backup", h.Name)
	case h.Typeflag != tar.TypeReg || h.Size > limit:
		err = errors.New("it is a link, or not the file that tributary backup writes")
	default:
		_, err = io.Copy(io.MultiWriter(w, sum), b.tar)
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = b.truncated()
	}
	if err != nil {
		return b.bad(name, err)
	}
	b.entries = append(b.entries, entry{h.Name, h.Size, hex.EncodeToString(sum.Sum(nil))})
	return nil
}

func (b *BackupReader) truncated() error {
	return fmt.Errorf("%w after %d bytes, so the input is truncated or not a file of tributary backup", io.ErrUnexpectedEOF, b.in.n)
}

func (b *BackupReader) readText(name string) ([]byte, error) {
	var text bytes.Buffer
	err := b.read(name, maxText, &text)
	b.texts[name] = text.Bytes()
	return text.Bytes(), err
}

// Unpack writes the job's files durably into the empty folder dir, and verifies them. After an error the caller must
// remove the folder.
func (b *BackupReader) Unpack(dir string) error {
	for name, text := range b.texts {
		if err := checkpoint.WriteFile(filepath.Join(dir, name), text); err != nil {
			return err
		}
	}
	for _, name := range b.partNames() {
		if err := checkpoint.WriteFileFrom(filepath.Join(dir, name), func(w io.Writer) error { return b.read(name, 1<<62, w) }); err != nil {
			return err
		}
	}
	return b.checkManifest()
}

// Verify reads the rest of the backup, and returns an error if [BackupReader.Unpack] would find it damaged.
func (b *BackupReader) Verify() error {
	for _, name := range b.partNames() {
		if err := b.read(name, 1<<62, io.Discard); err != nil {
			return err
		}
	}
	return b.checkManifest()
}

// partNames returns the entries between the decisions and the manifest.
func (b *BackupReader) partNames() (names []string) {
	for k := range b.parts {
		names = append(names, checkpoint.MarkerName(k), checkpoint.FileName(ledger.Part{Cut: b.Checkpoint, Shard: k}))
	}
	return names
}

// checkManifest reads the end of the backup, and compares the entries with the manifest.
func (b *BackupReader) checkManifest() error {
	read := b.entries
	text, err := b.readText(manifestFile)
	if err != nil {
		return err
	}
	var listed []entry
	if json.Unmarshal(text, &listed) != nil || len(listed) != len(read) {
		return b.bad(manifestFile, errors.New("it is damaged"))
	}
	for i, e := range read {
		if e != listed[i] {
			return b.bad(path.Base(e.Name), errors.New("it does not match its checksum, so the backup is damaged"))
		}
	}
	const block = 512
	end := (b.in.n+block-1)/block*block + 2*block // A tar file ends with two empty blocks.
	if _, err := b.tar.Next(); b.in.n < end {
		return b.bad(manifestFile, b.truncated())
	} else if !errors.Is(err, io.EOF) {
		return b.bad(manifestFile, errors.New("other data follow it"))
	}
	return nil
}
