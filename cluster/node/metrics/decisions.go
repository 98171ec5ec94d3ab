package metrics

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"

	"tributary/checkpoint"
	"tributary/ledger"
)

// Journal is decisions.jsonl: the decisions of a job by number, one a line. The store has only what
// they amount to. In place of those that a server missed stands one line with the job's record.
// Methods may be called concurrently.
type Journal struct {
	Dir string

	mu   sync.Mutex
	end  int64  // of the file; guarded by mu, as all below
	last uint64 // number of the last decision
	owed []byte // lines that the disk did not take
}

// mostOwed bounds the memory for lines that wait for the disk.
const mostOwed = 64 << 20

// Add appends what is new in a record; nil says that nothing was decided yet. What the disk does not
// take is written with the next one.
func (j *Journal) Add(rec *ledger.Record) (err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if rec == nil {
		rec = &ledger.Record{}
	}
	if j.last > 0 && number(rec) <= j.last && len(j.owed) == 0 {
		return nil
	}
	if err := os.MkdirAll(j.Dir, 0o755); err != nil {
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
	if n := number(rec); n > j.last && len(j.owed) < mostOwed {
		line := rec.Encode
		if n == j.last+1 && rec.Last != nil {
			line = rec.Last.Encode
		}
		j.last, j.owed = n, append(append(j.owed, line()...), '\n')
	}
	if _, err := f.WriteAt(j.owed, j.end); err != nil {
		return err // half a line is written over, or cut off
	}
	j.end, j.owed = j.end+int64(len(j.owed)), nil
	return nil
}

// number is that of a record's newest decision.
func number(rec *ledger.Record) uint64 {
	if rec.Last != nil {
		return rec.Last.N
	}
	return rec.N
}

// decodeLine reads a line. Of a decision, the record has nothing else.
func decodeLine(line []byte) (rec *ledger.Record, whole bool, err error) {
	if d, err := ledger.Decode(line); err == nil {
		return &ledger.Record{Last: d}, false, nil
	}
	rec, err = ledger.DecodeRecord(line)
	return rec, true, err
}

// findEnd finds the last line that belongs to a job with the given record, unless the file is as it was left,
// and cuts off what follows: half a line, or what is not known to the store.
func (j *Journal) findEnd(f *os.File, rec *ledger.Record) error {
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil || size == j.end || size > j.end && len(j.owed) > 0 {
		return err
	}
	for j.end, j.last, j.owed = size, 0, nil; j.end > 0; {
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

// leadsTo reports whether a line may be one of the job that has a record.
func leadsTo(line, rec *ledger.Record) bool {
	a, b := line.Last, rec.Last
	return number(line) < number(rec) || number(line) == number(rec) && (a == nil || b == nil || a.Nonce == b.Nonce && a.Kind == b.Kind)
}

// lineBefore returns the line that ends at end, with its end if it has one, and where it begins.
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

// ReadDecisions reads the decisions of a job, which have no gaps.
func ReadDecisions(dir string) ([]*ledger.Decision, error) {
	missed, ds, err := readJournal(dir)
	if err == nil && missed != nil {
		return nil, fmt.Errorf("%s lacks decisions up to number %d: that of another server may have them", filepath.Join(dir, DecisionsFile), number(missed))
	}
	return ds, err
}

// ReadRecord returns what the file amounts to, of a job that stood as first says; nil if it is empty.
func ReadRecord(dir string, first ledger.State) (*ledger.Record, error) {
	missed, ds, err := readJournal(dir)
	if missed != nil {
		missed.Keep = first.Keep
		first = *missed.Sum()
	}
	return cmp.Or(ledger.Sum(first, ds), missed), err
}

// readJournal returns the last record in the file, if there is one, and the decisions after it.
func readJournal(dir string) (missed *ledger.Record, ds []*ledger.Decision, err error) {
	f, err := os.Open(filepath.Join(dir, DecisionsFile))
	if err != nil {
		return nil, nil, err
	}
	defer f.Close() // only read
	for r, last := bufio.NewReaderSize(f, 1<<20), uint64(0); ; {
		line, err := r.ReadBytes('\n')
		if errors.Is(err, io.EOF) { // half a line is none
			return missed, ds, nil
		}
		if err != nil {
			return nil, nil, err
		}
		rec, whole, err := decodeLine(line)
		if err == nil && (number(rec) <= last || !whole && number(rec) != last+1) {
			err = fmt.Errorf("decision %d follows decision %d", number(rec), last)
		}
		if err != nil {
			return nil, nil, fmt.Errorf("%s: %w", f.Name(), err)
		}
		if last, ds = number(rec), append(ds, rec.Last); whole {
			missed, ds = rec, nil
		}
	}
}

// WriteDecisions writes the file anew.
func WriteDecisions(dir string, ds []*ledger.Decision) error {
	var b bytes.Buffer
	for _, d := range ds {
		b.Write(d.Encode())
		b.WriteByte('\n')
	}
	return checkpoint.WriteFile(filepath.Join(dir, DecisionsFile), b.Bytes())
}
