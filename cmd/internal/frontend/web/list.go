package web

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"tributary/cmd/internal/local/rundir"
	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/measure"
)

// row is one entry in the list of runs.
type row struct {
	ID       string          `json:"id"`
	State    string          `json:"state"`
	Rule     string          `json:"rule,omitempty"`
	Model    string          `json:"model,omitempty"`
	Data     string          `json:"data,omitempty"`
	Level    watch.Level     `json:"level"`
	Accuracy float64         `json:"accuracy,omitempty"`
	TestLoss float64         `json:"test_loss,omitempty"`
	Measures []measure.Value `json:"measures,omitempty"`
	Step     uint64          `json:"step,omitempty"`
	Seconds  float64         `json:"seconds,omitempty"`
	Time     time.Time       `json:"time,omitzero"`
	Curves   bool            `json:"curves"` // The run has curves that can be compared.
	Rounds   bool            `json:"rounds"` // The run counts rounds instead of steps.
	// Latest holds those metrics of the run's last round that Measures lacks.
	Latest []measure.Value `json:"latest,omitempty"`
	// Fields holds the job fields in which the listed runs differ. It is nil if the job file cannot be read.
	Fields  map[string]string `json:"fields,omitzero"`
	Implied []string          `json:"implied,omitempty"` // those of Fields whose value follows from the strategy
	Group   string            `json:"group,omitempty"`   // the ID of the runs that differ from this one only in seed and name
	// Common holds the other job fields, for the filter. Most runs have the same ones, so only the first of them
	// carries them, and Like is its index in the list.
	Common map[string]string `json:"common,omitempty"`
	Like   int               `json:"like"`

	folder   *folder // nil for a job of the cluster
	settings *settings
}

// listFor is how long the list of runs is cached. Otherwise many viewers, or folders with thousands of runs, would keep
// the disk busy.
const listFor = 2 * time.Second

// list returns all runs, newest first.
func (s *Server) list(ctx context.Context) []row {
	s.listing.Lock()
	defer s.listing.Unlock()
	if s.rows != nil && time.Since(s.rowsAt) < listFor {
		return s.rows
	}
	found := s.folders()
	rows := make([]row, len(found))
	inParallel(len(found), func(i int) { rows[i] = s.rowOf(found[i]) })
	s.jobFiles.dropUnused()
	s.hookFiles.dropUnused()
	s.lastRounds.dropUnused()
	addGroups(rows)
	rows = append(rows, s.clusterRows(ctx)...)
	addFields(rows)
	s.rows, s.rowsAt = rows, time.Now()
	return s.rows
}

var levels = map[string]watch.Level{watch.Finished: watch.Fine, watch.Stopped: watch.Fine, watch.Running: watch.Fine, "empty": watch.Fine,
	killed: watch.Late, watch.Halted: watch.Stuck}

// rowOf describes the run in a folder, without its fields and its group.
func (s *Server) rowOf(f *folder) row {
	e := f.end(false)
	settings := s.jobFiles.get(f, f.jobSource(), func() settings {
		if f.flower {
			return flowerSettings(f.flowerStudy())
		}
		file, _ := f.jobFile() // A file that cannot be read counts as damaged.
		return parseSettings(file)
	})
	settings = settings.withHooks(s.hookFiles.get(f, rundir.HooksFile, f.hooks))
	r := row{ID: f.id, State: e.State, Level: levels[e.State], Accuracy: e.Value(measure.Accuracy), TestLoss: e.Value(measure.TestLoss),
		Measures: e.AllMeasures(), Step: e.Step, Seconds: e.Seconds, Time: e.time, Curves: e.Step > 0, Rounds: e.rounds || settings.rounds,
		Rule: settings.rule, Model: settings.model, Data: settings.data, folder: f, settings: &settings}
	if e.live {
		sites := f.sites(true)
		r.Level = sites.Level(time.Now())
	}
	for _, v := range s.lastRounds.get(f, rundir.RoundsFile, func() []measure.Value { return lastRoundValues(f) }) {
		if _, listed := measure.Find(r.Measures, v.Name); !listed {
			r.Latest = append(r.Latest, v)
		}
	}
	return r
}

// clusterRows describes those jobs of the cluster whose folders are not in the list.
func (s *Server) clusterRows(ctx context.Context) (rows []row) {
	if s.Cluster == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second) // Other viewers get these rows, too.
	defer cancel()
	all, _ := ask(ctx, s.Cluster) // After an error the list has the jobs that were known before.
	records, _ := s.Cluster.Records(ctx)
	for i := range all {
		x := &all[i]
		if s.idOf(x) != jobID(x.Job) {
			continue
		}
		known := &settings{}
		if at := slices.IndexFunc(records, func(r *job.Record) bool { return r.Name == x.Job }); at >= 0 {
			known = new(settingsOf(records[at].Spec))
			if file, err := jobfile.Marshal(records[at].Spec); err == nil {
				known.fields = parseSettings(file).fields
			}
		}
		rows = append(rows, row{ID: jobID(x.Job), State: x.State, Level: x.Verdict().Level, Accuracy: x.Accuracy, Measures: x.Measured(), Step: x.Step,
			Time: time.Now(), Curves: x.Step > 0, Rounds: known.rounds, Rule: known.rule, Model: known.model, Data: known.data, settings: known})
	}
	return rows
}

// addFields gives each row its values of the job fields in which the rows differ, and of the others.
func addFields(rows []row) {
	jobs := make([]*settings, len(rows))
	for i := range rows {
		jobs[i] = rows[i].settings
	}
	paths := differingFields(jobs)
	var carriers []int
	for i := range rows {
		r := &rows[i]
		if r.Like = i; r.settings.fields == nil {
			continue
		}
		r.Fields, r.Common = map[string]string{}, map[string]string{}
		for path, value := range r.settings.fields {
			if _, differs := slices.BinarySearch(paths, path); !differs {
				r.Common[path] = value
				continue
			}
			r.Fields[path] = value
			if r.settings.isImplied(path) {
				r.Implied = append(r.Implied, path)
			}
		}
		slices.Sort(r.Implied)
		if at := slices.IndexFunc(carriers, func(j int) bool { return maps.Equal(rows[j].Common, r.Common) }); at >= 0 {
			r.Like, r.Common = carriers[at], nil
		} else {
			carriers = append(carriers, i)
		}
	}
}

// addGroups marks the runs in one folder whose fields differ only in seed and name. If two of them have the same seed,
// they must differ in something else, such as the user's code, and then none of them gets a group.
func addGroups(rows []row) {
	candidates := map[string][]*row{}
	for i := range rows {
		r := &rows[i]
		at, err := filepath.Abs(r.folder.at())
		if _, seeded := r.settings.fields["seed"]; err != nil || !seeded {
			continue
		}
		sum := sha256.Sum256([]byte(r.settings.experiment + filepath.Dir(at)))
		id := fmt.Sprintf("group-%x", sum[:6])
		candidates[id] = append(candidates[id], r)
	}
	for id, members := range candidates {
		seeds := map[string]bool{}
		for _, r := range members {
			seeds[r.settings.fields["seed"]] = true
		}
		if len(members) < 2 || len(seeds) < len(members) {
			continue
		}
		for _, r := range members {
			r.Group = id
		}
	}
}

// inParallel calls f for each number below n, on all cores.
func inParallel(n int, f func(i int)) {
	var next atomic.Int64
	var workers sync.WaitGroup
	for range min(n, runtime.GOMAXPROCS(0)) {
		workers.Go(func() {
			for i := int(next.Add(1)) - 1; i < n; i = int(next.Add(1)) - 1 {
				f(i)
			}
		})
	}
	workers.Wait()
}
