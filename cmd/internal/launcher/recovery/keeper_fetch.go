package recovery

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"tributary/checkpoint"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/cmd/internal/launcher/machines"
	"tributary/cmd/internal/local/export"
	"tributary/cmd/internal/local/rundir"
	"tributary/comm"
	"tributary/internal/base/private"
	"tributary/internal/core/ledger"
	"tributary/internal/server/metrics"
)

// admissionTime is how long a launcher waits before it fetches from a run that goes on, and will usually admit it at once.
const admissionTime = 2 * time.Second

// fetcher does the fetches of [machines.Status.Fetches], one at a time.
type fetcher struct {
	*Keeper
	began    time.Time
	bytes    atomic.Int64
	paused   map[machines.Fetch]time.Time // when a fetch has last ended
	failed   map[machines.Fetch]int       // 1 after a warning about a fetch, and one more for each quick repeat
	failures int                          // since the last success
}

func newFetcher(k *Keeper) *fetcher {
	return &fetcher{Keeper: k, began: time.Now(), paused: map[machines.Fetch]time.Time{}, failed: map[machines.Fetch]int{}}
}

func (f *fetcher) run(ctx context.Context) {
	for {
		var next machines.Fetch
		machines.Await(ctx, f.m.Peers, func(s machines.Status) (found bool) {
			f.withdrawRequests(s.View)
			next, found = f.next(s)
			return found
		})
		if ctx.Err() != nil {
			return
		}
		f.attempt(ctx, next)
		f.refresh()
	}
}

// pauseKey leaves out what changes with each decision of a running job.
func pauseKey(x machines.Fetch) machines.Fetch {
	if x.Backup != (ledger.CheckpointID{}) || x.Part != (ledger.Part{}) {
		x.Job.Progress, x.Job.Step = ledger.Progress{}, 0
	}
	return x
}

func (f *fetcher) next(s machines.Status) (_ machines.Fetch, found bool) {
	if time.Since(f.began) < admissionTime && s.View.GoesOn() {
		return machines.Fetch{}, false
	}
	maps.DeleteFunc(f.paused, func(x machines.Fetch, ended time.Time) bool { return time.Since(ended) > f.pauseAfter(x, s) })
	for _, x := range s.Fetches(f.m.Place) {
		if _, pauses := f.paused[pauseKey(x)]; !pauses && f.locks.Mark() {
			return x, true
		}
	}
	return machines.Fetch{}, false
}

// quickRepeats limits the attempts at a source with a signal, which stays for as long as it is asked for files.
const quickRepeats = 5

// pauseAfter returns for how long a fetch is not repeated. A source with a signal will be gone before a long pause ends.
func (f *fetcher) pauseAfter(x machines.Fetch, s machines.Status) time.Duration {
	if failed := f.failed[x]; failed > 0 && (failed > quickRepeats || !sourceLeaves(x, s)) {
		return backupRetry
	}
	return time.Second
}

func sourceLeaves(x machines.Fetch, s machines.Status) bool {
	return slices.ContainsFunc(s.Launchers(), func(l machines.State) bool { return l.Host == x.From && l.HasNotice() })
}

// attempt does a fetch for as long as it is wanted. A failure only causes a warning.
func (f *fetcher) attempt(ctx context.Context, x machines.Fetch) {
	told := time.Now()
	ctx, done := machines.Until(ctx, f.m.Peers, func(s machines.Status) error {
		if time.Since(told) >= time.Second { // Launchers with a signal wait only while they see progress.
			told = time.Now()
			f.tellFetched()
		}
		own := s.View[f.m.Place]
		serverTakesOver := own.Phase != machines.Meeting && !slices.ContainsFunc(s.Launchers(), machines.State.HasNotice)
		if own.HasNotice() || serverTakesOver {
			return context.Canceled
		}
		return nil
	})
	defer done()
	err := f.fetch(ctx, x)
	key := pauseKey(x)
	switch {
	case ctx.Err() != nil:
	case err == nil:
		f.failures = 0
		delete(f.failed, key)
		f.tellFetched()
	case f.failed[key] > 0 && sourceLeaves(x, f.m.status()): // One warning is enough for the quick repeats.
		f.failed[key]++
	case f.failures > 1 || errors.Is(err, syscall.ENOSPC): // The first failures are usually those of a machine that has just left.
		f.m.Say("warning: this machine cannot fetch the checkpoint of job %q from %s: %v", x.Job.Name, x.From, err)
		f.failed[key] = 1
	default:
		f.failures++
	}
	f.paused[key] = time.Now()
}

func (f *fetcher) tellFetched() {
	f.m.Peers.Tell(machines.FilesChanged(func(files *machines.Files) { files.Fetched = f.bytes.Load() }))
}

func (f *fetcher) fetch(ctx context.Context, x machines.Fetch) error {
	if err := comm.ValidToken(x.Job.Name); err != nil { // It becomes a part of paths.
		return err
	}
	if x.Part != (ledger.Part{}) && f.hasRecord(x.Job) {
		return f.fetchPart(ctx, x)
	}
	var r jobRecord
	err := f.download(ctx, x.RecordFrom, fileRequest{Job: x.Job.Name, Submission: x.Job.Submission}, func(_ fileAnswer, in io.Reader) error {
		return json.NewDecoder(io.LimitReader(in, maxRecord)).Decode(&r)
	})
	if err != nil {
		return err
	}
	if x.Backup == (ledger.CheckpointID{}) {
		if err := f.install(x, r); err != nil || x.Part == (ledger.Part{}) {
			return err
		}
		return f.fetchPart(ctx, x)
	}
	if err := f.fetchBackup(ctx, x); err != nil {
		return err
	}
	if err := f.install(x, r); err != nil {
		return err
	}
	backup := f.m.describeLocalBackup(x.Job.Name)
	f.m.announceBackup(x.Job.Name, backup)
	f.m.Say("this machine has fetched the backup of job %q at step %d from %s", x.Job.Name, backup.Step, x.From)
	return nil
}

func (f *fetcher) hasRecord(j machines.SeenJob) bool {
	rec, err := export.JobIn(f.m.Folder.Job(j.Name))
	return err == nil && rec.SubmissionID() == j.Submission
}

// download sends a request to a host, and passes the answer and the file to use.
func (f *fetcher) download(ctx context.Context, host string, q fileRequest, use func(fileAnswer, io.Reader) error) error {
	raw, err := f.files.DialFiles(host)
	if err != nil {
		return err
	}
	defer raw.Close() // All that counts has been read.
	defer context.AfterFunc(ctx, func() { raw.Close() })()
	conn := progressing{raw, &f.bytes}
	if err := json.NewEncoder(conn).Encode(q); err != nil {
		return err
	}
	in := bufio.NewReaderSize(conn, 64<<10)
	line, err := in.ReadBytes('\n')
	if err != nil {
		return err
	}
	var answer fileAnswer
	if err := json.Unmarshal(line, &answer); err != nil {
		return err
	}
	if answer.Error != "" {
		return errors.New(answer.Error)
	}
	return use(answer, io.LimitReader(in, answer.Size))
}

// fetchBackup replaces the job's local backup, unless the new one is damaged.
func (f *fetcher) fetchBackup(ctx context.Context, x machines.Fetch) error {
	path := export.LocalBackupPath(f.m.Folder.Dir, x.Job.Name)
	return f.download(ctx, x.From, fileRequest{Job: x.Job.Name, Submission: x.Job.Submission, Backup: true}, func(a fileAnswer, in io.Reader) error {
		if err := makeRoom(filepath.Dir(path), a.Size); err != nil {
			return err
		}
		return checkpoint.WriteFileFrom(path, func(w io.Writer) error {
			b, err := export.OpenBackup(io.TeeReader(in, w), func(string) {})
			if err != nil {
				return err
			}
			if b.Record.SubmissionID() != x.Job.Submission || b.Checkpoint.Compare(x.Backup) < 0 {
				return errors.New("it has another backup by now")
			}
			return b.Verify()
		})
	})
}

// fetchPart adds a part to the server's folder. The server verifies it like its own.
func (f *fetcher) fetchPart(ctx context.Context, x machines.Fetch) error {
	dir := f.m.Folder.Job(x.Job.Name)
	return f.download(ctx, x.From, fileRequest{Job: x.Job.Name, Submission: x.Job.Submission, Part: x.Part}, func(a fileAnswer, in io.Reader) error {
		if err := makeRoom(dir, a.Size); err != nil {
			return err
		}
		if marker := filepath.Join(dir, checkpoint.MarkerName(x.Part.Shard)); a.Marker != nil && !rundir.Exists(marker) {
			if err := checkpoint.WriteFile(marker, a.Marker); err != nil {
				return err
			}
		}
		return checkpoint.WriteFileFrom(filepath.Join(dir, checkpoint.FileName(x.Part)), func(w io.Writer) error {
			_, err := io.CopyN(w, in, a.Size)
			return err
		})
	})
}

// install puts a job's record and decisions into the server's folder. Once the launcher has a plan, that folder belongs to
// the server, and only gets jobs that it lacks.
func (f *fetcher) install(x machines.Fetch, r jobRecord) error {
	decided, err := ledger.DecodeRecord(r.Decided)
	if err != nil {
		return err
	}
	f.writing.Lock()
	defer f.writing.Unlock()
	own, dir := f.m.state(), f.m.Folder.Job(x.Job.Name)
	switch {
	case r.Plan.Run != own.KnownRun:
		return errors.New("it has another run by now")
	case own.Phase != machines.Meeting && rundir.Exists(dir):
		return nil
	case own.Phase != machines.Meeting:
		return f.create(dir, r.Label, decided)
	}
	if err := f.m.Folder.Enrol(r.Plan); err != nil {
		return err
	}
	if old, missing := localrun.HistoryIn(dir); missing != nil || old.Record.SubmissionID() < x.Job.Submission {
		err = f.create(dir, r.Label, decided)
	} else if decided.Progress().Compare(old.State.Progress()) > 0 {
		err = writeRecord(dir, r.Label, decided)
	}
	return errors.Join(err, f.takeRequest(r.Request, x), f.announceFolder())
}

// create makes the folder of a job appear at once. It replaces that of a deleted job with the same name.
func (f *fetcher) create(dir string, label []byte, decided *ledger.Record) error {
	draft := filepath.Join(f.m.Folder.Launcher(), "fetched-job")
	if err := errors.Join(os.RemoveAll(draft), writeRecord(draft, label, decided), private.MakeDir(filepath.Dir(dir))); err != nil {
		return err
	}
	if old, err := export.JobIn(dir); err == nil && !export.HasJob(draft, old) {
		if err := os.RemoveAll(dir); err != nil {
			return err
		}
	}
	return os.Rename(draft, dir)
}

// writeRecord durably adds the sum of later decisions to the journal in a job's folder, and replaces the job's record.
func writeRecord(dir string, label []byte, decided *ledger.Record) error {
	if err := (&metrics.Journal{Dir: dir}).Add(decided); err != nil {
		return err
	}
	journal, err := os.OpenFile(filepath.Join(dir, metrics.DecisionsFile), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	if err := errors.Join(journal.Sync(), journal.Close()); err != nil {
		return fmt.Errorf("write %s: %w", journal.Name(), err)
	}
	return checkpoint.WriteFile(filepath.Join(dir, export.LabelFile), label)
}

// takeRequest copies a request to go back, which would else be lost with the machine on which it was made.
func (f *fetcher) takeRequest(q localrun.Request, x machines.Fetch) error {
	q.CopiedFrom = cmp.Or(q.CopiedFrom, x.RecordFrom)
	if q.Job != x.Job.Name || q.Time <= f.m.requestFor(q.Job).Time || f.m.view().HasWithdrawn(q) {
		return nil
	}
	return (&localrun.Run{Dir: f.m.Folder.Dir}).WriteRequest(q)
}

// withdrawRequests removes the copies of requests that were withdrawn on their machines.
func (f *fetcher) withdrawRequests(v machines.View) {
	for _, files := range v[f.m.Place].Stock.Jobs {
		q := files.Request
		if !v.HasWithdrawn(q) || f.m.requestFor(q.Job) != q {
			continue
		}
		// After a failure the next turn tries again, and the start ignores the copy.
		if (&localrun.Run{Dir: f.m.Folder.Dir}).Withdraw(q.Job) == nil {
			_ = f.announceFolder()
		}
	}
}

// announceFolder tells the other launchers what the folder holds now, unless they have already made their plan.
func (f *fetcher) announceFolder() error {
	notes, err := f.m.Folder.Notes()
	if err != nil {
		return err
	}
	f.m.Peers.Tell(machines.FolderChanged(f.m.Folder.Holding(notes)))
	return nil
}
