package metrics

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync"

	"tributary/checkpoint"
	"tributary/internal/base/private"
	"tributary/internal/core/ledger"
)

// Journal writes decisions.jsonl, which lists a job's decisions in order, one per line; the store keeps only the
// resulting state. Where the server missed decisions, one line with the job's record takes their place. Methods are
// safe for concurrent use.
type Journal struct {
	Dir string

	mu        sync.Mutex
	end       int64    // the file's length; guarded by mu, as are the fields below
	last      uint64   // number of the last decision
	unwritten []byte   // lines that could not be written yet
	latest    snapshot // of the last line that was written

	saving  sync.Mutex
	savedAt int64 // the offset of the last snapshot that was attempted; guarded by saving
}

// maxUnwritten is the maximum number of bytes of lines that are buffered while writes fail.
const maxUnwritten = 64 << 20

// Add appends the record's newest decision, or the whole record if decisions were missed. rec is nil if nothing has
// been decided yet, and must not change afterwards. Lines that cannot be written are retried by the next call.
func (j *Journal) Add(rec *ledger.Record) (err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if rec == nil {
		rec = &ledger.Record{}
	}
	if j.last > 0 && number(rec) <= j.last && len(j.unwritten) == 0 {
		return nil
	}
	if err := private.MakeDir(j.Dir); err != nil {
		return err
	}
	f, err := os.OpenFile(filepath.Join(j.Dir, DecisionsFile), os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if err := j.findEnd(f, rec); err != nil {
		return err
	}
	if n := number(rec); n > j.last && len(j.unwritten) < maxUnwritten {
		line := rec.Encode
		if n == j.last+1 && rec.Last != nil {
			line = rec.Last.Encode
		}
		j.last, j.unwritten = n, append(append(j.unwritten, line()...), '\n')
	}
	if _, err := f.WriteAt(j.unwritten, j.end); err != nil {
		return err // a partial line is later overwritten or truncated
	}
	j.end, j.unwritten = j.end+int64(len(j.unwritten)), nil
	if number(rec) == j.last {
		j.latest = snapshot{rec, j.end}
	}
	return nil
}

// number returns the sequence number of a record's newest decision.
func number(rec *ledger.Record) uint64 {
	if rec.Last != nil {
		return rec.Last.N
	}
	return rec.N
}

// decodeLine parses a journal line. whole is true if the line is a complete record; otherwise it is a single decision,
// returned in rec.Last.
func decodeLine(line []byte) (rec *ledger.Record, whole bool, err error) {
	if d, err := ledger.Decode(line); err == nil {
		return &ledger.Record{Last: d}, false, nil
	}
	rec, err = ledger.DecodeRecord(line)
	return rec, true, err
}

// findEnd truncates the file after the last line that is consistent with rec, which removes a partial line and
// decisions that the store does not know. It does nothing if the file is unchanged since the last write.
func (j *Journal) findEnd(f *os.File, rec *ledger.Record) error {
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil || size == j.end || size > j.end && len(j.unwritten) > 0 {
		return err
	}
	for j.end, j.last, j.unwritten = size, 0, nil; j.end > 0; {
		line, begin, err := lineBefore(f, j.end)
		if err != nil {
			return err
		}
		if x, _, bad := decodeLine(line); bad == nil && bytes.HasSuffix(line, []byte{'\n'}) && leadsTo(x, rec) {
			j.last = number(x)
			break
		}
		j.end = begin
	}
	return f.Truncate(j.end)
}

// leadsTo reports whether a journal line can belong to the history that led to rec: it is older, or it is the same
// decision.
func leadsTo(line, rec *ledger.Record) bool {
	a, b := line.Last, rec.Last
	return number(line) < number(rec) || number(line) == number(rec) && (a == nil || b == nil || a.Nonce == b.Nonce && a.Kind == b.Kind)
}

// lineBefore returns the line of f that ends at offset end, including its newline if it has one, and the offset at
// which it begins.
func lineBefore(f io.ReaderAt, end int64) (line []byte, begin int64, err error) {
	for size := int64(4 << 10); ; size *= 4 {
		begin = max(0, end-size)
		b := make([]byte, end-begin)
		if _, err := f.ReadAt(b, begin); err != nil {
			return nil, 0, err
		}
		if i := bytes.LastIndexByte(b[:len(b)-1], '\n'); i >= 0 || begin == 0 {
			return b[i+1:], begin + int64(i+1), nil
		}
	}
}

// WriteDecisions replaces the journal in dir with the given decisions.
func WriteDecisions(dir string, ds []*ledger.Decision) error {
	var b bytes.Buffer
	for _, d := range ds {
		b.Write(d.Encode())
		b.WriteByte('\n')
	}
	return checkpoint.WriteFile(filepath.Join(dir, DecisionsFile), b.Bytes())
}
