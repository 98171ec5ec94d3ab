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
	"tributary/job"
	"tributary/ledger"
	"tributary/snapshot"
	"tributary/watch"
)

// Files of a run.
const (
	DecisionsFile = "decisions.jsonl" // a [ledger.Decision] on each, as on a cluster
	stateFile     = "run.state"       // from which it can go on
)

// journal reports a run's rounds and writes its round and decision files. The files may be longer than the saved state
// records; on resuming, the excess is truncated and written again.
type journal struct {
	each              func(*watch.Round) error
	dir               string // empty: there is no folder
	rounds, decisions *os.File
	replay            *os.File // nil: decides by itself

	job   []byte
	from  place                       // where the run goes on, and
	state map[string]snapshot.Section // what it was there; nil: from the start
	saved time.Time
	took  time.Duration // the last time it saved itself
}

// place is how far a run had come when it saved itself.
type place struct {
	Round     uint64 `json:"round"`
	Rounds    int64  `json:"rounds"` // bytes of the files
	Decisions int64  `json:"decisions"`
	Replay    string `json:"replay,omitempty"`
}

// Sections of the state beside those of vectors and numbers.
const (
	jobSection     = "job"
	placeSection   = "place"
	clientsSection = "clients"
)

func openJournal(o Options, rec *job.Record, each func(*watch.Round) error) (*journal, error) {
	j := &journal{each: each, dir: o.Dir, saved: time.Now()}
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
		return nil, errors.Join(err, f.Close(), fmt.Errorf("%s is shorter than when the run was saved: it cannot go on", name))
	}
	if err := f.Truncate(size); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	_, err = f.Seek(size, 0)
	return f, err
}

func (j *journal) close() error {
	var errs []error
	for _, f := range []*os.File{j.rounds, j.decisions, j.replay} {
		if f != nil {
			errs = append(errs, f.Close())
		}
	}
	return errors.Join(errs...)
}

// round tells of a round.
func (j *journal) round(r *watch.Round) error {
	if j.rounds != nil {
		if err := json.NewEncoder(j.rounds).Encode(r); err != nil {
			return err
		}
	}
	return j.each(r)
}

// line is a decision with what came of it.
type line struct {
	*ledger.Decision
	Digest string `json:"digest,omitempty"` // of the parameters after the round that it closes
}

// decide tells of decisions.
func (j *journal) decide(d *decided) error {
	if j.decisions == nil {
		return nil
	}
	var b bytes.Buffer
	for _, x := range d.lines {
		l := line{Decision: x}
		if x.Kind == ledger.Close {
			l.Digest = d.digest
		}
		if err := json.NewEncoder(&b).Encode(l); err != nil {
			return err
		}
	}
	_, err := j.decisions.Write(b.Bytes())
	return err
}

// write tells of a round and of the decisions behind it.
func (j *journal) write(d *decided) error {
	if err := j.decide(d); err != nil {
		return err
	}
	return j.round(d.Round)
}

// due reports whether it is time to save the run: that takes a twentieth of the time at most.
func (j *journal) due() bool { return time.Since(j.saved) > max(time.Second, 20*j.took) }

// save replaces the run's saved state by sections, the state after the given number of rounds.
func (j *journal) save(round uint64, sections []snapshot.Section) error {
	begin, at := time.Now(), place{Round: round}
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
	j.saved, j.took = time.Now(), time.Since(begin)
	return nil
}

// load reads what save wrote. A run that had not come to saving itself starts again.
func (j *journal) load(otherwise func(made uint64, was int)) error {
	name := filepath.Join(j.dir, stateFile)
	b, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var sections []snapshot.Section
	if err == nil {
		sections, err = checkpoint.Decode(b)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	j.state = map[string]snapshot.Section{}
	for _, s := range sections {
		j.state[s.Name] = s
	}
	if !job.SameRecord(j.state[jobSection].Raw, j.job) {
		return fmt.Errorf("%s is of another job or of other data: want those that the run began with", name)
	}
	if err := json.Unmarshal(j.state[placeSection].Raw, &j.from); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	if was, err := job.DecodeRecord(j.state[jobSection].Raw); err == nil && was.Numerics != was.Spec.Numerics() && otherwise != nil {
		otherwise(j.from.Round, was.Numerics)
	}
	return nil
}

// ReadRounds calls each for every round of the run in dir.
func ReadRounds(dir string, each func(*watch.Round) error) error {
	f, err := os.Open(filepath.Join(dir, watch.RoundsFile))
	if err != nil {
		return err
	}
	defer f.Close() // only read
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

// Forget deletes the files that are needed to resume the run in dir. It is called when the run has finished.
func Forget(dir string) error {
	var errs []error
	for _, name := range []string{stateFile, statesFile} {
		if err := os.Remove(filepath.Join(dir, name)); !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
