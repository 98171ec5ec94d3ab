package metrics

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"tributary/checkpoint"
	"tributary/internal/core/ledger"
)

// A snapshot is the record to which the first bytes of a journal lead. It only saves time: a reader ignores one that is
// damaged or does not match the journal, and replays all lines. The zero value stands for the start of the journal.
type snapshot struct {
	record *ledger.Record
	offset int64 // where the line of the record's newest decision ends
}

// storedSnapshot is the content of [SnapshotFile].
type storedSnapshot struct {
	Format int             `json:"format"`
	Offset int64           `json:"offset"`
	SHA256 string          `json:"sha256"` // see [snapshotSum]
	Record json.RawMessage `json:"record"`
}

const (
	snapshotFormat = 1
	// snapshotEvery is the number of bytes by which a journal grows between two snapshots.
	snapshotEvery = 1 << 20
)

// snapshotSum returns the checksum that ties an encoded record to the journal's line before its offset. That line
// identifies the job's history, because it has the decision's number and its coordinator's nonce.
func snapshotSum(line, record []byte) string {
	sum := sha256.New()
	sum.Write(line)
	sum.Write(record)
	return hex.EncodeToString(sum.Sum(nil))
}

// SaveSnapshot replaces the journal's snapshot if enough lines have been added since the last attempt. It then waits for
// the disk, without delaying [Journal.Add]. Further calls meanwhile do nothing.
func (j *Journal) SaveSnapshot() error {
	if !j.saving.TryLock() {
		return nil
	}
	defer j.saving.Unlock()
	j.mu.Lock()
	latest := j.latest
	j.mu.Unlock()
	if latest.offset < j.savedAt { // The journal was truncated.
		j.savedAt = 0
	}
	if latest.offset < j.savedAt+snapshotEvery {
		return nil
	}
	j.savedAt = latest.offset
	return latest.save(j.Dir)
}

// save writes the snapshot of the journal in dir. It syncs the journal first, so that both still match after a power cut.
func (s snapshot) save(dir string) error {
	journal, err := os.OpenFile(filepath.Join(dir, DecisionsFile), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer journal.Close() // Sync reports what has not reached the disk.
	if err := journal.Sync(); err != nil {
		return err
	}
	line, _, err := lineBefore(journal, s.offset)
	if err != nil {
		return fmt.Errorf("read %s: %w", journal.Name(), err)
	}
	if last, _, err := decodeLine(line); err != nil || number(last) != number(s.record) || !leadsTo(last, s.record) {
		return fmt.Errorf("%s has been replaced", journal.Name())
	}
	record := s.record.Encode()
	text, err := json.Marshal(storedSnapshot{snapshotFormat, s.offset, snapshotSum(line, record), record})
	if err != nil {
		return err
	}
	return checkpoint.WriteFile(filepath.Join(dir, SnapshotFile), append(text, '\n'))
}

// readSnapshot returns the snapshot in dir if it matches the journal, and otherwise the zero value.
func readSnapshot(dir string, journal io.ReaderAt) snapshot {
	var stored storedSnapshot
	text, err := os.ReadFile(filepath.Join(dir, SnapshotFile))
	if err != nil || json.Unmarshal(text, &stored) != nil || stored.Format != snapshotFormat || stored.Offset <= 0 {
		return snapshot{}
	}
	line, _, err := lineBefore(journal, stored.Offset)
	if err != nil || snapshotSum(line, stored.Record) != stored.SHA256 {
		return snapshot{}
	}
	record, err := ledger.DecodeRecord(stored.Record)
	if err != nil {
		return snapshot{}
	}
	return snapshot{record, stored.Offset}
}
