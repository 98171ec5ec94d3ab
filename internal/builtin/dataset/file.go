package dataset

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
)

// opener opens a text at its start, as often as one likes.
type opener func() (io.ReadCloser, error)

// reopen returns the opener of a file, which is read twice: once to see what it
// holds and once for the numbers, so that its text is never in memory. What can
// be read only once, like a pipe, is.
func reopen(path string) (opener, error) {
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return nil, err
	case info.IsDir():
		return nil, errors.New("is a folder: want one file; only tables in Parquet or CSV can have parts")
	case info.Mode().IsRegular():
		return func() (io.ReadCloser, error) {
			f, err := os.Open(path)
			if err != nil {
				return nil, err
			}
			r, err := unpack(f)
			if err != nil {
				return nil, errors.Join(err, f.Close())
			}
			return readCloser{r, f}, nil
		}, nil
	}
	b, err := readFile(path)
	return fromMemory(b), err
}

// rewinder returns a function that reads r from its start again and leaves r where it is, or nil if r is a stream.
func rewinder(r io.Reader) func() io.Reader {
	f, ok := r.(*os.File)
	if !ok {
		return nil
	}
	switch info, err := f.Stat(); {
	case err == nil && info.IsDir(): // Only its name is used.
		return func() io.Reader { return f }
	case err == nil && info.Mode().IsRegular():
		return func() io.Reader { return io.NewSectionReader(f, 0, info.Size()) }
	}
	return nil
}

func fromMemory(b []byte) opener {
	return func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(b)), nil }
}

// isFolder reports whether path names a folder.
func isFolder(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

type readCloser struct {
	io.Reader
	io.Closer
}

// maxFileBytes bounds what is read into memory as it stands.
const maxFileBytes = 1 << 30

// readFile reads a file, decompressed if it is a gzip file by its first bytes,
// whatever its name. Memory follows what is really there, up to maxFileBytes.
func readFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close() // only read: nothing to lose
	if largerThan(f, maxFileBytes) {
		return nil, fmt.Errorf("%w: %s: %w", ErrFormat, path, errTooLarge)
	}
	b, err := decompress(f)
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrFormat, path, err)
	}
	return b, nil
}

// decompress reads r to its end, through gzip if it begins like a gzip file.
func decompress(r io.Reader) ([]byte, error) {
	r, err := unpack(r)
	if err != nil {
		return nil, err
	}
	return readAll(r)
}

var errTooLarge = fmt.Errorf("more than %d MiB of data", maxFileBytes>>20)

// largerThan reports whether source is a file with more bytes than limit, so that it can be refused without being read.
func largerThan(source any, limit int64) bool {
	f, ok := source.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode().IsRegular() && info.Size() > limit
}

// readAll reads r to its end, which must come within maxFileBytes.
func readAll(r io.Reader) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, maxFileBytes+1))
	if err != nil {
		return nil, err
	}
	if len(b) > maxFileBytes {
		return nil, errTooLarge
	}
	return b, nil
}

// unpack reads r through gzip if it begins like a gzip file.
func unpack(r io.Reader) (io.Reader, error) {
	packed := &counter{r: r}
	br := bufio.NewReader(packed)
	if magic, err := br.Peek(2); err != nil || magic[0] != 0x1f || magic[1] != 0x8b {
		return br, nil // an error comes again with the first Read
	}
	z, err := gzip.NewReader(br)
	if err != nil {
		return nil, plain(err)
	}
	return &unpacked{z: z, packed: packed}, nil
}

// counter counts the bytes that are read.
type counter struct {
	r io.Reader
	n int64
}

func (c *counter) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.n += int64(n)
	return n, err
}

// unpacked is the text of a compressed file. A small file that would fill the
// memory is refused.
type unpacked struct {
	z      *gzip.Reader
	packed *counter
	n      int64
}

const (
	maxRatio = 256      // data frames of zeros and ones reach 100
	anyRatio = 16 << 20 // up to this many bytes, any ratio is accepted
)

func (u *unpacked) Read(p []byte) (int, error) {
	n, err := u.z.Read(p)
	if u.n += int64(n); u.n > anyRatio && u.n > maxRatio*u.packed.n {
		return 0, fmt.Errorf("decompresses to more than %d times its size: if that is right, decompress it first", maxRatio)
	}
	if err != nil && err != io.EOF {
		err = plain(err)
	}
	return n, err
}

// plain says what "unexpected EOF" means to the file's owner.
func plain(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errors.New("the compressed file is truncated")
	}
	return err
}
