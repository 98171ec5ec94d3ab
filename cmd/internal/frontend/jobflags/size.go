package jobflags

import (
	"fmt"
	"os"

	"tributary/job"
	"tributary/job/jobfile"
	"tributary/worker"
)

// table is what the defaults of a built-in job depend on.
type table struct {
	rows       int // for training
	continuous bool
}

// size holds the defaults of a built-in job for tables with at least the given number of training rows.
type size struct {
	rows   int
	length uint64 // in steps or rounds
	batch  int
	rate   float64 // of AdamW, or of local steps, which also get Polyak's limit
	decay  float64 // AdamW's weight decay
}

// These are the sizes of each kind of job, in ascending order. Smaller tables keep the values of digits.yaml, because
// longer training would overfit them. A step's messages cost more than its gradient, so larger tables mainly get larger
// batches, with higher rates. Plain SGD at these rates diverges on correlated columns, unless its steps are limited.
// docs/research/method-benchmarks.md compares the results with scikit-learn's.
var (
	dataParallelSizes = []size{
		{rows: 3000, length: 1000, batch: 64, rate: 0.02, decay: 0.1},
		{rows: 8000, length: 1500, batch: 128, rate: 0.02, decay: 0.05},
	}
	federatedSizes = []size{
		{rows: 3000, length: 60, batch: 32, rate: 0.3},
		{rows: 30000, length: 30, batch: 32, rate: 0.3}, // A round is a pass over all rows.
	}
	decentralizedSizes = []size{
		{rows: 500, length: 500, batch: 16, rate: 100},
		{rows: 3000, length: 800, batch: 32, rate: 100},
		{rows: 8000, length: 1400, batch: 64, rate: 200},
	}
)

// rowsPerLength is the number of rows for which the largest size is long enough, if its steps have a fixed batch. Each
// further such number of rows adds that length again.
const rowsPerLength = 100_000

// reportsPerJob is about how often a lengthened job evaluates its model and writes a checkpoint.
const reportsPerJob = 10

// sizeForTable gives the built-in job s the defaults for the size of its table, and sets [Flags.Unsized]. The table's
// errors are reported later, when the job loads it.
func (f *Flags) sizeForTable(s *job.Spec) error {
	f.Unsized = nil
	// The length of a private job decides its noise, and objectives and estimators have rates of their own.
	if !f.sizable || !s.Data.IsTable() || s.OwnWorkers() || s.IsPrivate() || s.HasFragments() || !s.Loss.IsZero() || s.Estimator() != nil {
		return nil
	}
	if info, err := os.Stat(s.Data.Path); err != nil || !info.Mode().IsRegular() && !info.IsDir() {
		return nil // A pipe can be read only once.
	}
	if f.table.rows == 0 {
		set, err := worker.Load(s.Trial())
		if err != nil {
			return nil
		}
		f.table = table{set.Train.N, set.Train.Continuous}
	}
	assignments := sizedDefaults(s.Trial(), f.table, f.Combined.Given)
	if len(assignments) == 0 {
		return nil
	}
	unsized := *s
	f.Unsized = &unsized
	return jobfile.Apply(s, assignments...)
}

// FormerSpec returns the job that the flags described when old was submitted, if that was before the defaults followed
// the size of a table. Otherwise, and if old is nil, it returns nil.
func (f *Flags) FormerSpec(old *job.Record) *job.Spec {
	if old == nil || old.Defaults >= job.SizedDefaults {
		return nil
	}
	return f.Unsized
}

// sizedDefaults returns the assignments that suit s to the table t. It leaves out the fields that the user has given.
// Optimizers other than the README's get only the length and the intervals.
func sizedDefaults(s *job.Spec, t table, given func(field string) bool) (assignments []string) {
	sizes, isTuned, repeats := dataParallelSizes, s.Optimizer.Rule == "adamw", uint64((t.rows-1)/rowsPerLength+1)
	if l := &s.Federated.Local; s.IsFederated() {
		plainSteps := l.Momentum == 0 && l.Adapt == 0 && l.Surrogate == 0
		sizes, isTuned, repeats = federatedSizes, plainSteps && (s.Optimizer.Rule == "fedadam" || s.Optimizer.Rule == "fedyogi"), 1
	} else if s.IsDecentralized() {
		sizes, isTuned = decentralizedSizes, s.Decentralized.Rule == "dsgd"
	}
	var chosen size
	for _, x := range sizes {
		if t.rows >= x.rows {
			chosen = x
		}
	}
	if chosen.length == 0 {
		return nil
	}
	if t.continuous && s.IsDecentralized() { // The noise of a regression's gradients does not fade, so the last steps must be short.
		chosen.rate /= 4
	}
	set := func(field string, value any) {
		if !given(field) {
			assignments = append(assignments, fmt.Sprint(field, "=", value))
		}
	}
	length := chosen.length * repeats
	set(s.StepsField(), length)
	if given(s.StepsField()) {
		length = min(length, s.StepCount())
	}
	// The intervals stay multiples of the built-in ones, because nodes commit at a common divisor.
	longer := func(every uint64) uint64 { return max(every, length/reportsPerJob/max(every, 1)*every) }
	set("eval.every", longer(s.Eval.Every))
	set("checkpoint.every", longer(s.Checkpoint.Every))
	switch local := s.Kind().String() + ".local."; {
	case !isTuned:
	case s.Kind().HasRounds():
		set(local+"batch", chosen.batch)
		if _, _, l := s.Population(); l.Polyak || !given(local+"polyak") {
			set(local+"polyak", true)
			set(local+"lr", chosen.rate)
		}
	default:
		set("batch", chosen.batch)
		set("optimizer.hyper.lr", chosen.rate)
		set("optimizer.hyper.weight_decay", chosen.decay)
	}
	return assignments
}
