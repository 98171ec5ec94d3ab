package metrics

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"runtime"

	"tributary/internal/core/ledger"
)

// ReadRecord replays the journal in dir, starting from the job's initial state first, and returns the resulting record.
// It returns nil if the journal is empty. It holds one line at a time, and skips those that the journal's snapshot covers.
func ReadRecord(dir string, first ledger.State) (*ledger.Record, error) {
	_, end, err := replay(dir, first)
	return end.record, err
}

// ReadRecordAndSnapshot is [ReadRecord] for the server that owns dir. After a long replay it writes a snapshot, so that
// the next one is short.
func ReadRecordAndSnapshot(dir string, first ledger.State) (*ledger.Record, error) {
	begin, end, err := replay(dir, first)
	if end.offset >= begin+snapshotEvery {
		_ = end.save(dir) // Without it, the next replay only takes longer.
	}
	return end.record, err
}

// collectEvery is the number of bytes that a replay reads between two garbage collections. A server tolerates tens of
// megabytes of garbage for the sake of training, and a replay would fill them all.
const collectEvery = 4 << 20

// replay returns the offset at which it has begun to read the journal in dir, and the state at the journal's end.
func replay(dir string, first ledger.State) (begin int64, end snapshot, err error) {
	f, err := os.Open(filepath.Join(dir, DecisionsFile))
	if err != nil {
		return 0, snapshot{}, err
	}
	defer f.Close() // only read
	end = readSnapshot(dir, f)
	begin = end.offset
	state := first
	if end.record != nil {
		end.record.Keep = first.Keep
		state = *end.record.Sum()
	}
	collected := begin
	err = eachEntry(f, end, func(line *ledger.Record, whole bool, offset int64) {
		if !whole {
			line.State = state
		}
		line.Keep = first.Keep
		state = *line.Sum()
		end = snapshot{line, offset}
		if offset >= collected+collectEvery {
			runtime.GC()
			collected = offset
		}
	})
	if err != nil {
		return 0, snapshot{}, err
	}
	return begin, end, nil
}

// recentBytes is how much of the journal's end [ReadRecentCheckpoints] reads.
const recentBytes = 8 << 20

// ReadRecentCheckpoints returns the checkpoint decisions in the last megabytes of the journal in dir, as far as they
// follow its last gap. It skips what it cannot read.
func ReadRecentCheckpoints(dir string) (checkpoints []*ledger.Decision) {
	f, err := os.Open(filepath.Join(dir, DecisionsFile))
	if err != nil {
		return nil
	}
	defer f.Close() // only read
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return nil
	}
	kind := []byte(`"` + ledger.Checkpoint + `"`)
	_ = eachLine(f, max(0, size-recentBytes), func(line []byte) error { // The first line may lack its beginning.
		if !bytes.Contains(line, kind) && !bytes.HasPrefix(line, []byte(`{"record"`)) {
			return nil // Decoding all lines would take far longer.
		}
		switch rec, whole, err := decodeLine(line); {
		case err != nil:
		case whole:
			checkpoints = nil
		case rec.Last.Kind == ledger.Checkpoint:
			checkpoints = append(checkpoints, rec.Last)
		}
		return nil
	})
	return checkpoints
}

// ReadDecisions returns all decisions in the journal in dir. It fails if the journal has gaps. The result of a long job
// can take gigabytes; [ReadRecord] returns only the state to which the decisions lead.
func ReadDecisions(dir string) ([]*ledger.Decision, error) {
	missed, ds, err := readJournal(dir)
	if err == nil && missed != nil {
		return nil, fmt.Errorf("%s lacks decisions up to number %d: another server's file may have them", filepath.Join(dir, DecisionsFile), number(missed))
	}
	return ds, err
}

// readJournal returns the last record in the file, if there is one, and the decisions after it.
func readJournal(dir string) (missed *ledger.Record, ds []*ledger.Decision, err error) {
	f, err := os.Open(filepath.Join(dir, DecisionsFile))
	if err != nil {
		return nil, nil, err
	}
	defer f.Close() // only read
	err = eachEntry(f, snapshot{}, func(line *ledger.Record, whole bool, _ int64) {
		if whole {
			missed, ds = line, nil
		} else {
			ds = append(ds, line.Last)
		}
	})
	if err != nil {
		return nil, nil, err
	}
	return missed, ds, nil
}

// eachEntry passes the lines of a journal that follow a snapshot to found, as [decodeLine] returns them, with the
// offset at which each ends. It fails at a line that is damaged or out of order.
func eachEntry(journal *os.File, from snapshot, found func(line *ledger.Record, whole bool, end int64)) error {
	var last uint64
	if from.record != nil {
		last = number(from.record)
	}
	end := from.offset
	return eachLine(journal, from.offset, func(text []byte) error {
		line, whole, err := decodeLine(text)
		if err == nil && (number(line) <= last || !whole && number(line) != last+1) {
			err = fmt.Errorf("decision %d follows decision %d", number(line), last)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", journal.Name(), err)
		}
		last = number(line)
		end += int64(len(text))
		found(line, whole, end)
		return nil
	})
}

// eachLine calls do with each line of f from an offset on, until the first error. It ignores a partial last line.
func eachLine(f io.ReaderAt, offset int64, do func(line []byte) error) error {
	r := bufio.NewReaderSize(io.NewSectionReader(f, offset, math.MaxInt64-offset), 64<<10)
	for {
		line, err := r.ReadBytes('\n')
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = do(line)
		}
		if err != nil {
			return err
		}
	}
}
