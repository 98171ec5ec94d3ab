package metrics

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"tributary/checkpoint"
	"tributary/ledger"
)

// decisionsFile is decisions.jsonl: all decisions of a job, one a line. The store has only what
// they amount to, and the newest one: a coordinator adds that if the last one was ended before it
// could.
type decisionsFile struct {
	f    *os.File
	end  int64
	last uint64 // number of the last decision
	owed []byte // lines that the disk did not take
}

// mostOwed bounds the memory for lines that wait for the disk.
const mostOwed = 64 << 20

// openDecisions opens the file of a job with a record, or begins that of one without.
func openDecisions(dir string, rec *ledger.Record) (*decisionsFile, error) {
	f, err := os.OpenFile(filepath.Join(dir, DecisionsFile), os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return nil, err
	}
	d := &decisionsFile{f: f}
	if rec == nil {
		return d, f.Truncate(0)
	}
	if err := d.findEnd(rec.Last); err != nil {
		return d, err
	}
	return d, d.add(rec.Last)
}

// findEnd finds the last line that belongs to a job whose newest decision is given, and cuts off
// what follows: half a line, or what is not known to the store.
func (d *decisionsFile) findEnd(newest *ledger.Decision) error {
	size, err := d.f.Seek(0, io.SeekEnd)
	for d.end = size; err == nil && d.end > 0; {
		var line []byte
		var begin int64
		if line, begin, err = lineBefore(d.f, d.end); err != nil {
			return err
		}
		text, whole := bytes.CutSuffix(line, []byte{'\n'})
		x, bad := ledger.Decode(text)
		if whole && bad == nil && (x.N < newest.N || x.N == newest.N && x.Nonce == newest.Nonce && x.Kind == newest.Kind) {
			d.last = x.N
			break
		}
		d.end = begin
	}
	if err == nil && d.end < size {
		err = d.f.Truncate(d.end)
	}
	return err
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

// add appends a decision, unless it is there. What the disk does not take is written with the next
// one.
func (d *decisionsFile) add(x *ledger.Decision) error {
	if d == nil || x.N <= d.last {
		return nil
	}
	if d.last = x.N; len(d.owed) < mostOwed {
		d.owed = append(append(d.owed, x.Encode()...), '\n')
	}
	return d.write()
}

func (d *decisionsFile) write() error {
	n, err := d.f.WriteAt(d.owed, d.end)
	if err != nil {
		return err // half a line is written over, or cut off
	}
	d.end, d.owed = d.end+int64(n), d.owed[:0]
	return nil
}

func (d *decisionsFile) Close() error {
	if d == nil {
		return nil
	}
	var err error
	if len(d.owed) > 0 {
		err = d.write()
	}
	return errors.Join(err, d.f.Close())
}

// ReadDecisions reads the decisions of a job, which have no gaps.
func ReadDecisions(dir string) (ds []*ledger.Decision, err error) {
	f, err := os.Open(filepath.Join(dir, DecisionsFile))
	if err != nil {
		return nil, err
	}
	defer f.Close() // only read
	for r := bufio.NewReaderSize(f, 1<<20); ; {
		line, err := r.ReadBytes('\n')
		if errors.Is(err, io.EOF) { // half a line is none
			return ds, nil
		}
		if err != nil {
			return nil, err
		}
		d, err := ledger.Decode(line)
		if err == nil && d.N != uint64(len(ds))+1 {
			err = fmt.Errorf("decision %d follows decision %d", d.N, len(ds))
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", f.Name(), err)
		}
		ds = append(ds, d)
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
