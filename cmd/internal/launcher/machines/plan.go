package machines

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"tributary/cmd/internal/launcher/localrun"
)

// Plan is what the launchers agree on before they start their brokers.
type Plan struct {
	Run   int64 `json:"run"`   // identifies the run; it changes when the run starts over
	Store int64 `json:"store"` // identifies the brokers' store; it rises when the brokers start with empty folders
	Size  int   `json:"size"`  // the length of the list
	// Brokers is the number of brokers that hold the store. Release 0.8.0 left it out; see [Plan.BrokerCount].
	Brokers int `json:"brokers,omitempty"`

	Trainers int `json:"trainers"` // the number of machines that run scripts
	Leader   int `json:"leader"`   // the place of the first of them
	Ranks    int `json:"ranks"`    // the ranks of that machine

	// Deletes lists the runs whose folders every launcher has agreed to delete.
	Deletes []int64 `json:"deletes,omitempty"`
	// Vacant lists the places whose machines lacked their folder when the store was emptied. Any machine that has the
	// old folder of such a place takes it over.
	Vacant []int `json:"vacant,omitempty"`
	// Without lists the places of the machines that were absent when the store was made with --min-machines.
	Without []int `json:"without,omitempty"`
	// BeganWithPart says that the run's first store was made that way, so the absent machines may have had another run.
	BeganWithPart bool `json:"began_with_part,omitempty"`
}

// TrainersStandBy reports whether the machines that only serve are enough to take all shards.
func (p Plan) TrainersStandBy() bool { return p.Size >= 2*p.Trainers }

// Holding describes what a machine has found in the run's folder.
type Holding struct {
	Plan        Plan    `json:",omitzero"` // the latest plan of any place in the folder
	Runs        []int64 `json:",omitzero"` // the runs of all places in the folder
	Jobless     bool    `json:",omitzero"` // The run of Plan had no job when the folder was last used.
	Own         bool    `json:",omitzero"` // The folder has this machine's place.
	Store       bool    `json:",omitzero"` // The folder has this machine's replica of the store of Plan.
	Term        int64   `json:",omitzero"` // the last term of this machine's place in the folder
	StoppedTerm int64   `json:",omitzero"` // from the note of that place
	Beaten      []int64 `json:",omitzero"` // See [Note.Beaten]. The launcher adds those that it learns of.

	// Requests lists the requests of `tributary resume --from` that wait for this start.
	Requests []localrun.Request `json:",omitzero"`
}

// Decide returns the plan with which the machine starts, or nil if it has to wait. While patient is true, a run that
// could resume with a majority still waits for all machines.
func (m Machine) Decide(v View, patient bool) (*Plan, error) {
	if v.Any(State.Ends) { // An earlier launch is about to end.
		return nil, nil
	}
	brokers := v[:v.Brokers()]
	if v[m.Place].Reached < len(brokers)-len(brokers.In(Absent)) {
		return nil, nil
	}
	if running := v.First(State.hasPlan); running >= 0 {
		return m.join(v, v[running].Plan)
	}
	plan, err := m.storedPlan(v)
	if err != nil {
		return nil, err
	}
	resumes, lacksBackup := m.mayResume(v), v.lacksBackup()
	trainers := v.Where(func(s State) bool { return s.Processes > 0 })
	lacksTrainer := trainers == nil && v.Any(State.waitsToResume)
	if v.Any(func(s State) bool { return s.Reached < len(brokers) }) {
		if resumes && !patient && !lacksBackup && !lacksTrainer {
			return &plan, nil
		}
		return nil, nil
	}
	switch {
	case len(trainers) == 0:
		return nil, errors.New("every machine has -n 0, so none would train")
	case lacksBackup:
		return nil, errors.New("no machine has the file that --from names")
	case !resumes && m.Place > 0: // Only one machine may name a new store.
		return nil, nil
	case !resumes:
		plan = plan.withNewStore(v)
	}
	plan.Trainers, plan.Leader, plan.Ranks = len(trainers), trainers[0], v[trainers[0]].Ranks
	return &plan, nil
}

// mayResume reports whether the present machines have a majority of the stored run's replicas. Without a job, that store
// would wait for all machines, so --min-machines begins a new run instead.
func (m Machine) mayResume(v View) bool {
	plan, own := v[v.latestFolder()].Holds.Plan, v[m.Place]
	replicas := v[:v.Brokers()].Where(func(s State) bool { return s.Holds.Store && s.Holds.Plan.Store == plan.Store })
	beginsWithPart := v.In(Absent) != nil && own.MinMachines > 0 && !v.knowsRun()
	return !own.Fresh && plan.Size == len(v) && len(replicas) >= v.Majority() && !beginsWithPart
}

// lacksBackup reports whether a launcher has --from, and no present machine has that file.
func (v View) lacksBackup() bool {
	return v.Any(func(s State) bool { return s.From }) && !v.Any(func(s State) bool { return s.HasBackup })
}

// latestFolder returns the place of the machine that has the latest plan in its folder.
func (v View) latestFolder() (latest int) {
	for place, s := range v {
		if s.Holds.compare(v[latest].Holds) > 0 {
			latest = place
		}
	}
	return latest
}

// compare orders folders by their plans. Of two runs, the one that has a job is greater.
func (h Holding) compare(other Holding) int {
	switch {
	case h.Plan.Run == other.Plan.Run || h.Plan.Run == 0 || other.Plan.Run == 0 || h.Jobless == other.Jobless:
		return h.Plan.compare(other.Plan)
	case slices.Contains(h.Plan.Deletes, other.Plan.Run), other.Jobless && !slices.Contains(other.Plan.Deletes, h.Plan.Run):
		return 1
	}
	return -1
}

// join returns the plan with which others have started, unless their store is lost. The scripts of this machine might
// then submit the job again. It waits if the others will return to the handshake by themselves.
func (m Machine) join(v View, plan Plan) (*Plan, error) {
	empty, waiting := v.lostStore(), v.In(Training, Serving)
	switch {
	case empty == nil || waiting == nil:
		return &plan, nil
	case v.Recovers():
		return nil, nil
	}
	return nil, fmt.Errorf("the brokers' store was lost with the folder on %s: end the launcher on %s, "+
		"and start the same command on all machines, which restores the job", m.List.Names(empty), m.List.Names(waiting))
}

// storedPlan returns the latest plan in the machines' folders, or an error if they disagree about what to do with it.
func (m Machine) storedPlan(v View) (Plan, error) {
	fresh := v.Where(func(s State) bool { return s.Fresh })
	keep := v.Where(func(s State) bool { return !s.Fresh && s.Phase != Absent })
	if len(fresh) > 0 && len(keep) > 0 {
		return Plan{}, fmt.Errorf("--fresh was given on %s but not on %s, so nothing is deleted: give it on all machines or on none",
			m.List.Names(fresh), m.List.Names(keep))
	}
	latest := v.latestFolder()
	plan := v[latest].Holds.Plan
	foreign := v.Where(func(s State) bool { return !plan.covers(s.Holds.Plan.Run) && !s.Holds.Jobless })
	if len(foreign) > 0 && len(fresh) == 0 {
		return Plan{}, fmt.Errorf("the folder on %s has another run than the one on %s: move one of them away, or start over with --fresh",
			m.List.Names(foreign), m.List[latest])
	}
	return plan, nil
}

// covers reports whether the plan says what to do with a folder of the given run. 0 stands for an empty folder.
func (p Plan) covers(run int64) bool {
	return run == 0 || run == p.Run || slices.Contains(p.Deletes, run)
}

// storeAfter returns the number of a new store, given the latest one and a time in nanoseconds. The number depends on that
// time even if the clock is behind, so that two sides of a partition do not give their stores the same number.
func storeAfter(latest, clock int64) int64 {
	if clock > latest {
		return clock
	}
	return latest + 1 + clock%int64(time.Second)
}

// withNewStore returns the plan that follows p if the brokers start with empty folders.
func (p Plan) withNewStore(v View) Plan {
	first := v[v.First(State.isPresent)]
	next := Plan{Run: p.Run, Store: storeAfter(p.Store, first.Started), Size: len(v), Brokers: v.Brokers(), Deletes: p.Deletes,
		BeganWithPart: p.BeganWithPart && !first.Fresh}
	if p.Run == 0 {
		next.Run = next.Store
		return next
	}
	next.Vacant = v.Where(func(s State) bool { return s.isPresent() && !s.Holds.Own })
	if first.Fresh {
		next.Run = next.Store
		next.Deletes = nil
		for _, s := range v {
			next.Deletes = slices.Concat(next.Deletes, s.Holds.Runs)
		}
		slices.Sort(next.Deletes)
		next.Deletes = slices.Compact(next.Deletes)
	}
	return next
}
