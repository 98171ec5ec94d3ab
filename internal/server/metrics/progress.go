package metrics

import (
	"io"
	"os"
	"path/filepath"

	"tributary/internal/core/ledger"
)

// progressLines bounds how far [ReadProgress] looks back for a checkpoint: a journal can have gigabytes.
const progressLines = 4096

// ReadProgress returns the latest decision number, timeline and checkpoint step in the journal in dir, reading only its
// last lines. The step is a lower bound. Unreadable lines are skipped, and a missing journal gives the zero value.
func ReadProgress(dir string) (p ledger.Progress) {
	f, err := os.Open(filepath.Join(dir, DecisionsFile))
	if err != nil {
		return p
	}
	defer f.Close() // only read
	end, err := f.Seek(0, io.SeekEnd)
	for lines := 0; err == nil && end > 0 && lines < progressLines; lines++ {
		var line []byte
		line, end, err = lineBefore(f, end)
		rec, whole, bad := decodeLine(line)
		if bad != nil {
			continue
		}
		if whole {
			before := rec.Sum().Progress()
			before.Decision, before.Timeline = max(before.Decision, p.Decision), max(before.Timeline, p.Timeline)
			return before
		}
		p.Decision, p.Timeline = max(p.Decision, rec.Last.N), max(p.Timeline, rec.Last.Timeline)
		if rec.Last.Kind == ledger.Checkpoint {
			p.Step, p.Lag = rec.Last.Step, min(rec.Last.Behind, rec.Last.Step)
			break
		}
	}
	return p
}

// Last returns the number of the latest decision that was added; 0 before the first call of [Journal.Add].
func (j *Journal) Last() uint64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.last
}
