package metrics

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"tributary/internal/core/ledger"
)

// longJob is a job whose decisions take about 4 kB each. Every tenth records a checkpoint.
type longJob struct {
	*testing.T
	journal *Journal
	record  *ledger.Record
	nonce   uint64
}

var firstState = ledger.State{Keep: 2}

const linesPerSnapshot = snapshotEvery / 4000

func newLongJob(t *testing.T, nonce uint64) *longJob {
	return &longJob{t, &Journal{Dir: t.TempDir()}, &ledger.Record{State: firstState}, nonce}
}

func (j *longJob) decide(count int) {
	for range count {
		step := number(j.record)
		d := &ledger.Decision{Kind: ledger.Close, Timeline: 1, Step: step, Nonce: j.nonce, Reason: strings.Repeat("x", 4000)}
		if step%10 == 9 {
			d.Kind = ledger.Checkpoint
		}
		j.record = j.record.With(d)
		noError(j.T, j.journal.Add(j.record))
		noError(j.T, j.journal.SaveSnapshot())
	}
}

func (j *longJob) read(name string) []byte {
	text, err := os.ReadFile(filepath.Join(j.journal.Dir, name))
	noError(j.T, err)
	return text
}

func (j *longJob) write(name string, text []byte) {
	noError(j.T, os.WriteFile(filepath.Join(j.journal.Dir, name), text, 0o600))
}

// expect checks that the folder leads to the job's record.
func (j *longJob) expect(when string) {
	j.Helper()
	got, err := ReadRecord(j.journal.Dir, firstState)
	if err != nil || got == nil {
		j.Fatalf("%s: no record: %v", when, err)
	}
	if !bytes.Equal(got.Encode(), j.record.Encode()) || got.Keep != firstState.Keep {
		j.Errorf("%s: the journal leads to %+v, want %+v", when, got.State, j.record.State)
	}
}

// wipeAllButTheEnd damages the lines that a reader with a recent snapshot does not need.
func (j *longJob) wipeAllButTheEnd() {
	text := j.read(DecisionsFile)
	clear(text[:len(text)-snapshotEvery-10_000])
	j.write(DecisionsFile, text)
}

func TestReaderSkipsWhatTheSnapshotCovers(t *testing.T) {
	j := newLongJob(t, 1)
	for j.journal.savedAt == 0 && number(j.record) <= linesPerSnapshot {
		j.decide(1)
	}
	j.expect("at the snapshot")
	j.decide(3*linesPerSnapshot - 50)
	j.wipeAllButTheEnd()
	j.expect("after three snapshots")
}

func TestJournalOfAnEarlierReleaseGetsASnapshot(t *testing.T) {
	j := newLongJob(t, 1)
	j.decide(2 * linesPerSnapshot)
	noError(t, os.Remove(filepath.Join(j.journal.Dir, SnapshotFile)))
	j.expect("without a snapshot")
	j.journal = &Journal{Dir: j.journal.Dir}
	j.decide(1)
	j.wipeAllButTheEnd()
	j.expect("after the next decision")
}

func TestLongReplayLeavesASnapshot(t *testing.T) {
	j := newLongJob(t, 1)
	j.decide(2 * linesPerSnapshot)
	noError(t, os.Remove(filepath.Join(j.journal.Dir, SnapshotFile)))
	_, err := ReadRecordAndSnapshot(j.journal.Dir, firstState)
	noError(t, err)
	j.wipeAllButTheEnd()
	j.expect("after the replay")
}

func TestSnapshotIsIgnoredUnlessItMatches(t *testing.T) {
	j, other := newLongJob(t, 1), newLongJob(t, 2)
	j.decide(20)
	early := j.record
	j.decide(linesPerSnapshot)
	other.decide(20 + linesPerSnapshot)
	good := j.read(SnapshotFile)
	replace := func(old, new string) []byte { return bytes.Replace(good, []byte(old), []byte(new), 1) }
	for name, text := range map[string][]byte{
		"is empty":              nil,
		"is truncated":          good[:len(good)/2],
		"has a changed state":   replace(`"state":{`, `"state":{"rollbacks":7,`),
		"has a large offset":    replace(`"offset":`, `"offset":9`),
		"has a negative offset": replace(`"offset":`, `"offset":-`),
	} {
		if bytes.Equal(text, good) {
			t.Fatalf("the snapshot that %s is unchanged", name)
		}
		j.write(SnapshotFile, text)
		j.expect("the snapshot " + name)
	}

	journal := other.read(DecisionsFile)
	other.write(DecisionsFile, journal[:other.journal.savedAt])
	other.write(SnapshotFile, good)
	if got, err := ReadRecord(other.journal.Dir, firstState); err != nil || got.Last.Nonce != other.nonce {
		t.Errorf("the snapshot of another history with equally long lines is used (%v)", err)
	}

	j.write(SnapshotFile, good)
	j.record = early
	j.journal = &Journal{Dir: j.journal.Dir}
	noError(t, j.journal.Add(early))
	j.expect("the journal was truncated to an old store")
}

func TestReplacedJournalGetsNoSnapshot(t *testing.T) {
	j, other := newLongJob(t, 1), newLongJob(t, 2)
	j.decide(linesPerSnapshot + 1)
	other.decide(linesPerSnapshot + 1)
	if j.journal.latest.save(other.journal.Dir) == nil {
		t.Error("the snapshot was tied to another job's journal")
	}
	other.expect("after the attempt")
}

// The test runs alone in a process, because the size of the heap never shrinks.
func TestReplayNeedsLittleMemory(t *testing.T) {
	const variable = "TEST_REPLAY_DIR"
	if dir := os.Getenv(variable); dir != "" {
		rec, err := ReadRecord(dir, firstState)
		noError(t, err)
		var memory runtime.MemStats
		if runtime.ReadMemStats(&memory); number(rec) != 500 || memory.HeapSys > 36<<20 {
			t.Errorf("%d decisions have taken %d MB", number(rec), memory.HeapSys>>20)
		}
		return
	}
	j := newLongJob(t, 1)
	ranks := strings.Repeat("{},", ledger.MaxRanks-1) + "{}"
	var text []byte
	for n := 1; n <= 500; n++ { // Decoded, these take over 49 MB.
		text = fmt.Appendf(text, `{"n":%d,"kind":"close","ranks":[%s]}`+"\n", n, ranks)
	}
	j.write(DecisionsFile, text)
	child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), variable+"="+j.journal.Dir, "GOGC=100")
	if out, err := child.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}

func TestRecentCheckpoints(t *testing.T) {
	j := newLongJob(t, 1)
	steps := func() (steps []uint64) {
		for _, d := range ReadRecentCheckpoints(j.journal.Dir) {
			steps = append(steps, d.Step)
		}
		return steps
	}
	j.decide(25)
	if got := steps(); !slices.Equal(got, []uint64{9, 19}) {
		t.Errorf("a short journal has the checkpoints %v", got)
	}
	j.record = j.record.With(&ledger.Decision{Kind: ledger.Close}) // The journal misses this one.
	j.decide(14)
	if got := steps(); !slices.Equal(got, []uint64{29, 39}) {
		t.Errorf("the checkpoints after a gap are %v", got)
	}
	j.write(DecisionsFile, append(j.read(DecisionsFile), bytes.Repeat([]byte("{}\n"), recentBytes/3)...))
	if got := steps(); got != nil {
		t.Errorf("the checkpoints %v are read far from the end", got)
	}
}
