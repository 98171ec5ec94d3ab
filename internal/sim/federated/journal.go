package federated

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"tributary/checkpoint"
	"tributary/internal/core/ledger"
	"tributary/internal/core/snapshot"
	"tributary/internal/core/watch"
	"tributary/job"
)

// These are the files of a run.
const (
	DecisionsFile = "decisions.jsonl" // one [ledger.Decision] per line, as on a cluster
	stateFile     = "run.state"       // the state from which the run resumes
)

// journal reports a run's rounds and writes its round and decision files. A save records the sizes of both files. A
// resumed run truncates the files to those sizes, and writes the later rounds again.
//
// Decisions, with the digest of their result, and a federation's saves are written while the next round trains. The
// run must wait for those writes before it records another round, or asks whether a save is due.
type journal struct {
	each              func(*watch.Round) error
	dir               string // empty if the run has no folder
	rounds, decisions *os.File
	replay            *os.File // nil unless the run replays a file of decisions
	writes            background

	job   []byte
	from  place                       // how far the run had got at the save from which it resumes
	state map[string]snapshot.Section // the contents of that save, by section name; nil for a new run
	saved time.Time
	took  time.Duration           // the duration of the latest save
	saves func(round uint64) bool // see [Options]

	custom  *Custom // nil for a built-in model
	periods periods
	stopped bool // The hook AfterRound has ended the run.
}

// place records how far a run had progressed when it was saved.
type place struct {
	Round     uint64 `json:"round"`
	Rounds    int64  `json:"rounds"` // the size of the rounds file in bytes; Decisions is that of the decisions file
	Decisions int64  `json:"decisions"`
	Replay    string `json:"replay,omitempty"`
	// Only a [Custom] run saves the next fields. Without periods, all rounds had the saved job and all its clients.
	Periods periods `json:"periods,omitempty"`
	Stopped bool    `json:"stopped,omitempty"`
}

// These name the sections of stateFile that hold raw bytes. Its other sections hold floating-point numbers.
const (
	jobSection     = "job"
	placeSection   = "place"
	clientsSection = "clients"
)

func openJournal(o Options, rec *job.Record, custom *Custom, each func(*watch.Round) error) (*journal, error) {
	j := &journal{each: each, dir: o.Dir, saved: time.Now(), saves: o.saves, custom: custom,
		periods: periods{{Spec: rec.Spec, Absent: custom.absent()}}}
	var err error
	if j.job, err = rec.Encode(); err == nil && o.Resume {
		err = j.load(o.Otherwise)
	}
	if path := cmp.Or(o.Replay, j.from.Replay); err == nil && path != "" {
		j.replay, err = os.Open(path)
	}
	if err == nil && o.Dir != "" {
		j.rounds, err = openAt(filepath.Join(o.Dir, watch.RoundsFile), j.from.Rounds)
		if err == nil && !rec.Spec.IsDecentralized() {
			j.decisions, err = openAt(filepath.Join(o.Dir, DecisionsFile), j.from.Decisions)
		}
	}
	if err == nil && custom != nil && j.state != nil {
		err = j.continuePeriods(o.Amended)
	}
	if err != nil {
		return nil, errors.Join(err, j.close())
	}
	return j, nil
}

// openAt opens the named file and truncates it to size bytes, for appending. It fails if the file is shorter.
func openAt(name string, size int64) (*os.File, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	if info, err := f.Stat(); err != nil || info.Size() < size {
		return nil, errors.Join(err, f.Close(), fmt.Errorf("%s is shorter than when the run was saved: the run cannot resume", name))
	}
	if err := f.Truncate(size); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	_, err = f.Seek(size, 0)
	return f, err
}

func (j *journal) close() error {
	var errs []error
	if j.rounds != nil { // The rounds are a part of a finished run's result.
		errs = append(errs, j.rounds.Sync())
	}
	for _, f := range []*os.File{j.rounds, j.decisions, j.replay} {
		if f != nil {
			errs = append(errs, f.Close())
		}
	}
	return errors.Join(errs...)
}

// round records a round and reports it to the caller of the run.
func (j *journal) round(r *watch.Round) error {
	if n := len(j.periods); n > 1 && r.Round == j.periods.last().After+1 {
		r.Amendments = j.custom.amendments(j.periods[n-2], j.periods.last())
	}
	if j.rounds != nil {
		if err := json.NewEncoder(j.rounds).Encode(r); err != nil {
			return err
		}
	}
	return j.each(r)
}

// line is a line of the decisions file: a decision and, if it commits a round, the digest of the result.
type line struct {
	*ledger.Decision
	Digest string `json:"digest,omitempty"` // the digest of the parameters after the round that the decision commits
}

// decide starts to record the decisions of a round.
func (j *journal) decide(d *decided) {
	if j.decisions != nil {
		j.writes.start(func() error { return j.writeDecisions(d) })
	}
}

func (j *journal) writeDecisions(d *decided) error {
	digest := d.digest
	if digest == "" && d.served != nil {
		digest = checkpoint.Digest(d.served)
	}
	var b bytes.Buffer
	for _, x := range d.lines {
		l := line{Decision: x}
		if x.Kind == ledger.Close {
			l.Digest = digest
		}
		if err := json.NewEncoder(&b).Encode(l); err != nil {
			return err
		}
	}
	_, err := j.decisions.Write(b.Bytes())
	return err
}

func (j *journal) write(d *decided) error {
	j.decide(d)
	return j.round(d.Round)
}

// due reports whether the run should be saved after a round. It spaces saves so that they take at most 5% of the time.
func (j *journal) due(round uint64) bool {
	if j.saves != nil {
		return j.saves(round)
	}
	return time.Since(j.saved) > max(time.Second, 20*j.took)
}

// noteSave records that a save, which started at begin, is complete.
func (j *journal) noteSave(begin time.Time) { j.saved, j.took = time.Now(), time.Since(begin) }

// save replaces the run's state file. sections holds the run's state after the given number of rounds.
func (j *journal) save(round uint64, sections []snapshot.Section) error {
	at := place{Round: round, Stopped: j.stopped}
	if j.custom != nil {
		at.Periods = j.periods
	}
	if j.replay != nil {
		var err error
		if at.Replay, err = filepath.Abs(j.replay.Name()); err != nil {
			return err
		}
	}
	for _, x := range []struct {
		f    *os.File
		size *int64
	}{{j.rounds, &at.Rounds}, {j.decisions, &at.Decisions}} {
		if x.f == nil { // Nodes make no decisions.
			continue
		}
		err := x.f.Sync()
		if err == nil {
			*x.size, err = x.f.Seek(0, 1)
		}
		if err != nil {
			return err
		}
	}
	b, err := json.Marshal(at)
	if err != nil {
		return err
	}
	sections = append(sections, snapshot.Section{Name: jobSection, Raw: j.job}, snapshot.Section{Name: placeSection, Raw: b})
	if err := checkpoint.WriteFile(filepath.Join(j.dir, stateFile), checkpoint.Encode(sections)); err != nil {
		return fmt.Errorf("save the run: %w", err)
	}
	return nil
}

// load reads the state that save has written. A run that was never saved starts from the beginning.
func (j *journal) load(otherwise func(made uint64, was int)) error {
	name := filepath.Join(j.dir, stateFile)
	state, err := readState(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	j.state = state
	was, err := job.DecodeRecord(j.state[jobSection].Raw)
	if err == nil && j.custom != nil {
		err = j.amendJob(was)
	} else if err != nil || !job.SameRecord(j.state[jobSection].Raw, j.job) {
		err = errOtherJob
	}
	if err != nil {
		return fmt.Errorf("%s %w", name, err)
	}
	if err := json.Unmarshal(j.state[placeSection].Raw, &j.from); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	if len(j.from.Periods) == 0 {
		j.from.Periods = periods{{Spec: was.Spec}}
	}
	if was.Numerics != was.Spec.Numerics() && otherwise != nil {
		otherwise(j.from.Round, was.Numerics)
	}
	return nil
}

var errOtherJob = errors.New("belongs to another job or to other data: use the job and the data that the run began with")

// amendJob takes was, the saved job of a [Custom] run, with the user's changes as the job from now on.
func (j *journal) amendJob(was *job.Record) error {
	now, err := job.DecodeRecord(j.job)
	if err != nil {
		return err
	}
	amended, err := j.custom.Amend(was)
	if err != nil {
		return fmt.Errorf("cannot resume with this job: %w", err)
	}
	if now.Named = j.custom.Record.Named; !now.WithFormerDefaults(was).Same(amended) {
		return errOtherJob
	}
	j.periods[0].Spec = amended.Spec
	j.job, err = amended.Encode()
	return err
}

// continuePeriods takes over the history of a saved [Custom] run, and begins a period if the user has changed anything.
func (j *journal) continuePeriods(amended func(round uint64, changes []string) error) error {
	was, now := j.from.Periods.last(), j.periods.last()
	now.After = j.from.Round
	j.periods = j.from.Periods
	j.stopped = j.from.Stopped && now.Spec.StepCount() == was.Spec.StepCount()
	changes := j.custom.amendments(was, now)
	if len(changes) == 0 {
		return nil
	}
	j.periods = j.periods.then(now)
	if amended == nil {
		return nil
	}
	return amended(now.After+1, changes)
}

// ReadRounds calls each for every round of the run in dir.
func ReadRounds(dir string, each func(*watch.Round) error) error {
	f, err := os.Open(filepath.Join(dir, watch.RoundsFile))
	if err != nil {
		return err
	}
	defer f.Close()
	for lines := json.NewDecoder(bufio.NewReader(f)); lines.More(); {
		r := &watch.Round{}
		if err := lines.Decode(r); err != nil {
			return fmt.Errorf("%s: %w", f.Name(), err)
		}
		if err := each(r); err != nil {
			return err
		}
	}
	return nil
}

// Forget deletes the files that are needed to resume the run in dir. It is called when the run of a built-in
// model has finished.
func Forget(dir string) error {
	var errs []error
	for _, name := range []string{stateFile, StatesFile} {
		if err := os.Remove(filepath.Join(dir, name)); !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
