package checkpoint

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"tributary/internal/base/atomicfile"
)

// A draft lets a submitter that can reach a server's folder write an [Arrival] itself, before it knows the digest. It
// is an upload file whose name has a random token in place of the digest. The server creates it, and the submitter
// fills and renames it. The server then verifies and seals it like any other upload.

// draftPrefix starts the token of a draft. No digest starts with it.
const draftPrefix = "draft-"

// NewDraft creates an empty draft for the shard of a, and returns its absolute path. The token is a.Digest. Earlier
// drafts of the shard are removed, because only one process uploads a job at a time.
func (a Arrival) NewDraft() (path string, err error) {
	if err := errors.Join(a.removeDrafts(), makeDir(a.Dir.Path)); err != nil {
		return "", err
	}
	a.Digest = draftPrefix + a.Digest
	f, err := os.OpenFile(a.Name(), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
	if err != nil {
		return "", err
	}
	if err := f.Close(); err != nil {
		return "", err
	}
	return filepath.Abs(a.Name())
}

func (a Arrival) removeDrafts() error {
	return a.Dir.each(like(".first-"+draftPrefix+"*.shard-%d", a.Shard), os.Remove)
}

// Draft is a submitter's handle on a file that [Arrival.NewDraft] created.
type Draft struct {
	a    Arrival
	f    *os.File
	size int64
}

// OpenDraft opens the draft that a server has created at path for the shard and the token. It fails if the server is on
// another host or runs as another user. It refuses every other file, so that a server cannot have one overwritten.
func OpenDraft(path string, shard int, token string) (*Draft, error) {
	a := Arrival{Dir: Dir{Path: filepath.Dir(path)}, Shard: shard, Digest: draftPrefix + token}
	named, err := os.Lstat(path)
	if err != nil {
		return nil, err
	}
	errOther := fmt.Errorf("%s is not the empty file that the server was asked to create", path)
	if path != a.Name() || !named.Mode().IsRegular() || named.Size() != 0 {
		return nil, errOther
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return nil, err
	}
	if opened, err := f.Stat(); err != nil || !os.SameFile(named, opened) {
		return nil, errors.Join(errOther, f.Close())
	}
	return &Draft{a: a, f: f}, nil
}

// Write appends b to the draft. The disk starts to take it at once, so that the sync has little left to do.
func (d *Draft) Write(b []byte) (int, error) {
	n, err := d.f.Write(b)
	from := d.size / writeBackBytes * writeBackBytes
	d.size += int64(n)
	if to := d.size / writeBackBytes * writeBackBytes; to > from {
		startWriteBack(d.f, from, to-from)
	}
	return n, err
}

// writeBackBytes is the unit in which a draft is passed on to the disk.
const writeBackBytes = 4 << 20

// Finish syncs and closes the draft, and makes it the upload of the initial parameters with the given digest. It returns
// the size for [Arrival.Seal].
func (d *Draft) Finish(digest string) (size int64, err error) {
	whole := d.a
	whole.Digest = digest
	return d.size, atomicfile.Install(d.f, whole.Name())
}

// Discard removes the draft, and the job's folder if it is then empty. It does nothing after [Draft.Finish].
func (d *Draft) Discard() {
	d.f.Close()      // the contents no longer matter
	_ = d.a.Remove() // the server removes what stays
}
