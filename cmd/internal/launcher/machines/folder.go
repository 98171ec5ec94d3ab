package machines

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/gofrs/flock"

	"tributary/checkpoint"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/cmd/internal/local/export"
	"tributary/cmd/internal/local/rundir"
	"tributary/comm/broker"
	"tributary/internal/base/private"
	"tributary/internal/base/runstore"
)

// Folder is one machine's part of a run's folder, which other machines may share.
//
//	machine-N/               the launcher's lock and log
//	cluster/machine-N.json   its [Note]
//	cluster/ps-N/            its checkpoints
//	cluster/broker-N/        its replica of the store
type Folder struct {
	Dir   string
	Place int
}

// Note is what a launcher remembers for its next start.
type Note struct {
	Plan Plan     `json:"plan"`
	End  End      `json:"end,omitempty"`
	Led  []string `json:"led,omitempty"` // the machines that have led

	Jobless     bool `json:"jobless,omitempty"`      // The run has no job yet, so any other run may take over the folder.
	EmptyBroker bool `json:"empty_broker,omitempty"` // The broker's folder is no replica of the store yet.
	// Beaten lists the later stores that have given way to this one. A folder of such a store that comes back gives way
	// too, even while this store does not train.
	Beaten []int64 `json:"beaten,omitempty"`

	Term        int64 `json:"term,omitempty"`         // See [State.Term].
	StoppedTerm int64 `json:"stopped_term,omitempty"` // See [State.StoppedTerm].
	// LatestTerm is [Status.LatestTerm]. Later terms exceed it, even if its machine is cut off and has a fast clock.
	LatestTerm int64 `json:"latest_term,omitempty"`
	// Replaced has the current machine for each entry of the launcher's list that was replaced.
	Replaced map[string]string `json:"replaced,omitempty"`

	Host    string `json:"host,omitempty"`    // the machine that has written the note
	Holders List   `json:"holders,omitempty"` // machines that have held places, and may still run; see [formerHolders]
}

// Note returns what the launcher of machine m remembers, without the machines that have led.
func (s Status) Note(m Machine) Note {
	own := s.View[m.Place]
	return Note{Plan: own.Plan, End: own.End, Jobless: own.runWithJob() == 0, Term: own.Term, StoppedTerm: max(own.StoppedTerm, own.ClosedTerm),
		LatestTerm: s.LatestTerm, Replaced: m.List.Replaced(s.Hosts), Host: m.Name(), Holders: s.holders, Beaten: own.Holds.Beaten,
		EmptyBroker: own.EmptyBroker}
}

// hostsFor returns the machines that have replaced entries of the list.
func (n Note) hostsFor(l List) (hosts List) {
	for _, entry := range l {
		if host, ok := n.Replaced[entry]; ok {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// End says how a launch has ended. It is empty if the machine left before the end, or was killed.
type End string

// These are the ends of a launch.
const (
	Stopped  End = "stopped"
	Finished End = "finished"
)

const (
	noteName    = "machine-%d.json"
	prepareLock = "machines.lock"
	// soleBroker is the folder of the broker of a run without a list. Such a run has the server of the first place.
	soleBroker = "broker"
)

// HasUsed reports whether the run in dir has a list of machines.
func HasUsed(dir string) bool { return rundir.Exists(Folder{Dir: dir}.state(prepareLock)) }

func (f Folder) state(name string) string { return filepath.Join(f.Dir, "cluster", name) }

func (f Folder) notePath() string { return f.state(fmt.Sprintf(noteName, f.Place+1)) }

// Launcher returns the folder of the launcher's lock and log.
func (f Folder) Launcher() string { return filepath.Join(f.Dir, fmt.Sprintf("machine-%d", f.Place+1)) }

// Server returns the server's folder.
func (f Folder) Server() string { return f.state(ServerName(f.Place)) }

// Broker returns the broker's folder.
func (f Folder) Broker() string { return f.state(BrokerName(f.Place)) }

// Notes returns the notes of all places that the folder has. A run without a list counts as one at the first place.
func (f Folder) Notes() (map[int]Note, error) {
	entries, err := os.ReadDir(f.state(""))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	notes := map[int]Note{}
	for _, e := range entries {
		var number int
		if _, err := fmt.Sscanf(e.Name(), noteName, &number); err != nil || number < 1 {
			continue
		}
		text, err := os.ReadFile(f.state(e.Name()))
		if errors.Is(err, fs.ErrNotExist) { // Another machine has just taken over that place.
			continue
		} else if err != nil {
			return nil, err
		}
		var note Note
		if json.Unmarshal(text, &note) != nil {
			return nil, fmt.Errorf("%s is damaged: replace it with that of another machine", f.state(e.Name()))
		}
		if note.Plan.Brokers == 0 { // Release 0.8.0 rewrites the note before it refuses a store of five brokers.
			note.Plan.Brokers = runstore.Replicas(broker.StoreCluster(f.state(BrokerName(number - 1))))
		}
		note.Jobless = note.Jobless && Folder{f.Dir, number - 1}.Jobs() == nil
		notes[number-1] = note
	}
	if _, noted := notes[0]; !noted {
		if info, err := os.Stat(f.state(soleBroker)); err == nil {
			notes[0] = Note{Plan: Plan{Run: info.ModTime().Unix(), Store: 1}}
		}
	}
	return notes, nil
}

// latestHolding returns the part of [Folder.Holding] that describes the runs in the notes.
func latestHolding(notes map[int]Note) (h Holding) {
	hasJob := map[int64]bool{}
	for _, note := range notes {
		hasJob[note.Plan.Run] = hasJob[note.Plan.Run] || !note.Jobless
	}
	for _, note := range notes {
		if other := (Holding{Plan: note.Plan, Jobless: !hasJob[note.Plan.Run]}); other.compare(h) > 0 {
			h.Plan, h.Jobless = other.Plan, other.Jobless
		}
		if !slices.Contains(h.Runs, note.Plan.Run) {
			h.Runs = append(h.Runs, note.Plan.Run)
		}
		h.Beaten = append(h.Beaten, note.Beaten...)
	}
	slices.Sort(h.Beaten)
	h.Beaten = slices.Compact(h.Beaten)
	return h
}

// Holding describes the folder, which has the given notes, to the other machines.
func (f Folder) Holding(notes map[int]Note) Holding {
	h := latestHolding(notes)
	h.Requests = (&localrun.Run{Dir: f.Dir}).Requests()
	_, h.Own = notes[f.Place]
	h.StoppedTerm = notes[f.Place].StoppedTerm
	h.Term = notes[f.Place].Term
	h.Store = h.Own && notes[f.Place].Plan.Store == h.Plan.Store && !notes[f.Place].EmptyBroker && rundir.Exists(f.Broker())
	return h
}

// IsShared reports whether the folder has all places of the run, and all machines that stay have written to it.
// Machines without which the store was made may never have come.
func (f Folder) IsShared(v View) bool {
	notes, _ := f.Notes() // A folder that cannot be read counts as local.
	without := latestHolding(notes).Plan.Without
	for place, s := range v {
		if note, has := notes[place]; !has && !slices.Contains(without, place) || s.Stays() && note.Term != s.Term {
			return false
		}
	}
	return true
}

// Write replaces the machine's note.
func (f Folder) Write(note Note) error {
	text, err := json.Marshal(note)
	if err != nil {
		return err
	}
	return checkpoint.WriteFile(f.notePath(), append(text, '\n'))
}

// Prepare makes the folder fit the plan in note, and writes the note. It deletes what --fresh has given up, empties
// outdated stores, and gathers the checkpoints of places that no machine has. It can be repeated after a crash.
func (f Folder) Prepare(note Note, say func(string, ...any)) error {
	if err := private.MakeDir(f.state("")); err != nil {
		return err
	}
	turn := flock.New(f.state(prepareLock))
	if err := turn.Lock(); err != nil {
		return fmt.Errorf("folder %s cannot be locked: %w", f.Dir, err)
	}
	defer turn.Close() // It only unlocks.
	notes, err := f.Notes()
	if err != nil {
		return err
	}
	plan := note.Plan
	for _, old := range notes {
		if !plan.covers(old.Plan.Run) && !old.Jobless {
			return fmt.Errorf("%s has another run than the one that the other machines train: move it away", f.state(""))
		}
	}
	if own, has := notes[f.Place]; has && own.Plan.Store != plan.Store {
		if err := f.clear(own, plan); err != nil {
			return err
		}
	}
	if err := f.Write(note); err != nil {
		return err
	}
	for place, old := range notes {
		vacant := place >= plan.Size || slices.Contains(plan.Vacant, place)
		if place != f.Place && vacant && old.Plan.Store != plan.Store {
			if err := f.takeOver(Folder{f.Dir, place}, old, plan, say); err != nil {
				return err
			}
		}
	}
	return nil
}

// clear deletes the place's store, which belongs to an old plan. It deletes its checkpoints too if the run starts over.
func (f Folder) clear(old Note, plan Plan) error {
	if err := f.Write(Note{Plan: old.Plan, Jobless: old.Jobless, Beaten: old.Beaten}); err != nil { // A run without a list is known only by its store so far.
		return err
	}
	err := os.RemoveAll(f.Broker())
	if f.Place == 0 {
		err = errors.Join(err, os.RemoveAll(f.state(soleBroker)))
	}
	if old.Plan.Run != plan.Run {
		err = errors.Join(err, os.RemoveAll(f.Server()))
	}
	return err
}

// SetAside makes room for the store to which the machine's side has given way. If its place has a later store of that
// run, SetAside moves the place's files into a new folder, and returns its path. It returns "" otherwise.
func (f Folder) SetAside(to Rival) (aside string, err error) {
	notes, err := f.Notes()
	if own := notes[f.Place].Plan; err != nil || own.Run != to.Side.Run || own.Store <= to.Side.Store {
		return "", err
	}
	if aside, err = os.MkdirTemp(f.Dir, "replaced-"); err != nil {
		return "", err
	}
	// The note comes last, so that the next launcher completes the move after a crash.
	for _, path := range []string{filepath.Join(f.Dir, export.LocalBackupDir), f.Server(), f.Broker(), f.notePath()} {
		if err := os.Rename(path, filepath.Join(aside, filepath.Base(path))); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return "", err
		}
	}
	return aside, nil
}

// takeOver moves the checkpoints of a place that no machine has into this machine's folder.
func (f Folder) takeOver(vacant Folder, old Note, plan Plan, say func(string, ...any)) error {
	unlock, err := checkpoint.Lock(vacant.Server())
	if err != nil {
		return fmt.Errorf("a machine of the earlier list still runs: %w", err)
	}
	if err := errors.Join(unlock(), vacant.clear(old, plan)); err != nil {
		return err
	}
	if rundir.Exists(vacant.Server()) {
		aside, err := os.MkdirTemp(f.Dir, "replaced-")
		if err != nil {
			return err
		}
		if err := gather(vacant.Server(), f.Server(), aside); err != nil {
			return err
		}
		say("this machine takes the checkpoints of the earlier machine %d; the rest is in %s, which you may delete", vacant.Place+1, aside)
	}
	return os.Remove(vacant.notePath())
}
