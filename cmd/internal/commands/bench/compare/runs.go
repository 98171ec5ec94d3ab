package compare

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"sync"

	"golang.org/x/sync/errgroup"
	"gonum.org/v1/gonum/stat"

	"tributary/internal/core/watch"
	"tributary/internal/sim/federated"
	"tributary/internal/sim/trial"
	"tributary/job"
	"tributary/measure"
	"tributary/worker"
)

// curve holds the measurements of one run.
type curve struct {
	Key      string          `json:"key"` // the cache key: a digest of the job's record and the target accuracy
	AccSteps []float64       `json:"acc_steps"`
	Acc      []float64       `json:"acc"`
	Diverged bool            `json:"diverged,omitempty"` // The parameters became infinite or NaN.
	Of       measure.Measure `json:"of,omitzero"`        // the metric in Acc; the zero value means accuracy
}

func (r *curve) measure() measure.Measure { return cmp.Or(r.Of, measure.Accuracy) }

// failed returns the score of a run that diverged: 0 for an accuracy, and NaN for metrics that have no worst value.
func (r *curve) failed() float64 {
	if r.measure() == measure.Accuracy {
		return 0
	}
	return math.NaN()
}

// settled returns the run's score: the mean metric over the last quarter of its evaluations. The last evaluation alone
// is too noisy if each round has only a few, heterogeneous clients.
func (r *curve) settled() float64 {
	if r.Diverged || len(r.Acc) == 0 {
		return r.failed()
	}
	return stat.Mean(r.Acc[len(r.Acc)-(len(r.Acc)+3)/4:], nil)
}

func (r *curve) last() float64 {
	if r.Diverged || len(r.Acc) == 0 {
		return r.failed()
	}
	return r.Acc[len(r.Acc)-1]
}

// rounds returns the first round that reaches the target accuracy, or infinity if none does.
func (r *curve) rounds(target float64) float64 {
	for i, a := range r.Acc {
		if a >= target {
			return r.AccSteps[i]
		}
	}
	return math.Inf(1)
}

// before reports whether run r is better than run o: it reaches the target sooner or, in a tie, has the better score.
func (r *curve) before(o *curve, target float64) bool {
	if a, b := r.rounds(target), o.rounds(target); target > 0 && a != b {
		return a < b
	}
	return r.measure().Beats(r.settled(), o.settled())
}

// kept caches the runs of a comparison as JSON lines in a file, so that an interrupted comparison can resume.
type kept struct {
	mu          sync.Mutex // guards the fields below
	file        *os.File   // nil if runs are not cached
	runs        map[string]*curve
	made, found int
}

// maxKeptBytes limits the size of the cache file. It is enough for about 100,000 runs.
const maxKeptBytes = 256 << 20

func openKept(path string) (*kept, error) {
	k := &kept{runs: map[string]*curve{}}
	if path == "" {
		return k, nil
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, err
	}
	if info, err := os.Stat(path); err == nil && info.Size() > maxKeptBytes {
		return nil, fmt.Errorf("--keep: %s has %d bytes, and a file of curves has %d MiB at most: check that it is the right file", path, info.Size(), maxKeptBytes>>20)
	}
	text, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for line := range bytes.Lines(text) {
		// A line is invalid if the process was killed while writing it. Skip it.
		if r := new(curve); json.Unmarshal(line, r) == nil {
			k.runs[r.Key] = r
		}
	}
	if k.file, err = os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644); err != nil {
		return nil, err
	}
	if len(text) > 0 && !bytes.HasSuffix(text, []byte("\n")) {
		if _, err := k.file.WriteString("\n"); err != nil {
			return nil, errors.Join(err, k.file.Close())
		}
	}
	return k, nil
}

func (k *kept) close() error {
	if k.file == nil {
		return nil
	}
	return k.file.Close()
}

// all returns a curve for each job, and runs the uncached jobs in parallel. The jobs must have the same data and seed.
func (k *kept) all(ctx context.Context, specs []*job.Spec, target float64) ([]*curve, error) {
	if len(specs) == 0 {
		return nil, nil
	}
	for _, s := range specs {
		if !reflect.DeepEqual(s.Data, specs[0].Data) {
			return nil, fmt.Errorf("variants train on %s and on %s: put them in separate comparisons", specs[0].Data.Name, s.Data.Name)
		}
	}
	set, err := worker.Load(specs[0])
	if err != nil {
		return nil, err
	}
	out := make([]*curve, len(specs))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(runtime.GOMAXPROCS(0))
	for i, s := range specs {
		g.Go(func() error {
			task, err := worker.TaskOn(s, set)
			if err == nil {
				out[i], err = k.one(ctx, task, target)
			}
			return err
		})
	}
	return out, g.Wait()
}

// errReached ends a run that has reached its target.
var errReached = errors.New("reached the target")

func (k *kept) one(ctx context.Context, task *worker.Task, target float64) (*curve, error) {
	rec, err := task.Record()
	if err != nil {
		return nil, err
	}
	text, err := rec.Encode()
	if err != nil {
		return nil, err
	}
	key := fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(text, "to %v", target)))
	k.mu.Lock()
	r := k.runs[key]
	if r != nil {
		k.found++
	}
	k.mu.Unlock()
	if r != nil {
		return r, nil
	}
	r = &curve{Key: key, Of: task.Spec.Measures()[0]}
	done := uint64(0)
	note := func(step uint64, all []measure.Value) error {
		if done = step; len(all) == 0 {
			return nil
		}
		r.AccSteps, r.Acc = append(r.AccSteps, float64(step)), append(r.Acc, all[0].Value)
		if target > 0 && all[0].Value >= target {
			return errReached
		}
		return nil
	}
	if task.Spec.IsFederated() {
		_, _, err = federated.Run(ctx, task, federated.Options{}, func(x *watch.Round) error { return note(x.Round, x.Measured()) })
	} else {
		_, err = trial.Run(ctx, task, func(x trial.Measured) error { return note(x.Step, x.Measures) })
	}
	if r.Diverged = errors.Is(err, federated.ErrNotFinite) || errors.Is(err, trial.ErrNotFinite); err != nil && !r.Diverged && !errors.Is(err, errReached) {
		return nil, err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.made++
	s := task.Spec
	fmt.Fprintf(os.Stderr, "%s: %s, seed %d, rates %v and %v: %s after %d updates\n", s.Name, cmp.Or(s.Strategy, s.Loss.Rule, s.Optimizer.Rule),
		s.Seed, s.Federated.Local.LR, s.Optimizer.Hyper["lr"], r.Of.Text(r.settled()), done)
	if k.file == nil {
		return r, nil
	}
	return r, json.NewEncoder(k.file).Encode(r)
}
