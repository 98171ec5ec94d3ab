package node

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"tributary/internal/core/snapshot"
)

// retriedWithin exceeds the longest pause between two attempts to write a checkpoint file.
const retriedWithin = 3 * time.Second

// failedWrites remembers the checkpoint files of one job that this server could not write. A disk may have room for the
// small trial and not for them, and the server must stay unfit after the job has left it for that reason.
type failedWrites struct {
	mu      sync.Mutex
	byShard map[int]int64 // the bytes that each failed file needs; guarded by mu, as are the fields below
	latest  failedWrite
}

type failedWrite struct {
	err  error
	at   time.Time
	held int64 // the bytes in the job's folder at that time
}

// failed records that the file of a shard could not be written to the job's folder dir. It had at least the given size.
func (f *failedWrites) failed(dir string, shard int, bytes int64, err error) {
	latest := failedWrite{err: err, at: time.Now(), held: folderBytes(dir)}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.byShard == nil {
		f.byShard = map[int]int64{}
	}
	f.byShard[shard] = max(f.byShard[shard], bytes)
	f.latest = latest
}

// succeeded records that a file of the shard has been written.
func (f *failedWrites) succeeded(shard int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.byShard, shard)
}

// missing returns the size of the files that could not be written, and the latest failure.
func (f *failedWrites) missing() (bytes int64, latest failedWrite) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, n := range f.byShard {
		bytes += max(n, 1)
	}
	return bytes, f.latest
}

// retry returns an error while the job's folder dir would still refuse the files, and otherwise forgets them. Room that
// the job's own files have freed since does not count, because the job would need it again.
func (f *failedWrites) retry(dir string) error {
	bytes, latest := f.missing()
	if bytes == 0 {
		return nil
	}
	if time.Since(latest.at) < retriedWithin { // The writer is still trying, and a trial would take its room.
		return latest.err
	}
	bytes += max(0, latest.held-folderBytes(dir))
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		dir = filepath.Dir(dir)
	}
	if err := tryFile(dir, func(file *os.File) error { return allocate(file, bytes) }); err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.latest.at.Equal(latest.at) {
		clear(f.byShard)
	}
	return nil
}

// withoutTempName replaces the name of a temporary file in err by its folder. Otherwise each attempt would have another
// error, and the workers would log them all.
func withoutTempName(err error) error {
	if e, is := errors.AsType[*fs.PathError](err); is && strings.HasPrefix(filepath.Base(e.Path), ".") {
		return &fs.PathError{Op: e.Op, Path: filepath.Dir(e.Path), Err: e.Err}
	}
	return err
}

// folderBytes returns the size of the files in dir, as far as it can be read.
func folderBytes(dir string) (bytes int64) {
	entries, _ := os.ReadDir(dir)
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil {
			bytes += info.Size()
		}
	}
	return bytes
}

// withOverhead estimates the size of a checkpoint file whose sections have the given size.
func withOverhead(bytes int64) int64 { return bytes + bytes/4 + 64<<10 }

// sectionBytes returns the size of the values in the given sections.
func sectionBytes(sections []snapshot.Section) (bytes int64) {
	for i := range sections {
		bytes += int64(4*len(sections[i].F32) + len(sections[i].Raw))
	}
	return bytes
}

// fillWithZeros writes the given number of bytes to file.
func fillWithZeros(file *os.File, bytes int64) error {
	zeros := make([]byte, min(bytes, 1<<20))
	for ; bytes > 0; bytes -= int64(len(zeros)) {
		if _, err := file.Write(zeros[:min(bytes, int64(len(zeros)))]); err != nil {
			return err
		}
	}
	return nil
}

// watchedCopy is the file that receives a copy. It records the errors of this server's disk, and none of the sender's.
type watchedCopy struct {
	file  io.WriterAt
	job   *jobRun
	shard int
}

func (c watchedCopy) WriteAt(piece []byte, offset int64) (int, error) {
	n, err := c.file.WriteAt(piece, offset)
	if err != nil {
		c.job.unwritten.failed(c.job.dir, c.shard, offset+int64(len(piece)), err)
	}
	return n, err
}
