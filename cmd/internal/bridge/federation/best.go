package federation

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"tributary/cmd/internal/bridge/attach"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/core/round"
	"tributary/internal/core/watch"
	"tributary/internal/sim/federated"
	"tributary/job/plan"
	"tributary/layout"
	"tributary/measure"
)

// scoreWord matches the usual names of metrics that are better when higher.
var scoreWord = regexp.MustCompile(`(?i)(^|[^a-z])(accuracy|acc|auc|auroc|auprc|f1|dice|m?iou|precision|recall|bleu|rouge[12l]?|r2|map|reward|psnr|ssim)($|[^a-z])`)

// bestKeeper saves the global model of each round whose metric is the best so far. A nil one does nothing.
type bestKeeper struct {
	name    string
	lower   bool // whether lower values are better
	central bool // whether the script evaluates the model
	layout  *layout.Layout
	dir     string
	kept    rundir.Best
	latest  map[string]float64 // the metrics of the round that has just ended
}

// newBestKeeper returns the keeper for the argument keep_best, which may be empty. A study that trains on without the
// argument keeps its metric, because its file would otherwise no longer hold the best model.
func newBestKeeper(argument string, c *federated.Custom, s *study) (*bestKeeper, error) {
	if argument == "" && s.hasBegun() && !s.isComplete() {
		kept, _ := rundir.ReadBest(s.dir) // A file of the user's own has no metric.
		argument = kept.Metric
	}
	if argument == "" {
		return nil, nil
	}
	pipe, err := plan.CompileAlone(c.Record)
	if err != nil {
		return nil, err
	}
	k := &bestKeeper{name: argument, central: c.Evaluate != nil, layout: pipe.Layout}
	direction, name, _ := strings.Cut(argument, ":")
	k.lower = measure.DirectionOf(argument) == measure.Lower
	switch {
	case pipe.Spec.IsDecentralized():
		return nil, errors.New("keep_best: nodes have no global model: leave it out; evaluate= receives their mean")
	case !k.central && pipe.Spec.Evaluators() == 0:
		return nil, errors.New(`keep_best: nothing evaluates the global model: add "fraction_evaluate": 1 to federated, or pass evaluate=`)
	case direction == "min" || direction == "max":
		k.name, k.lower = name, direction == "min"
	case k.lower == scoreWord.MatchString(argument):
		return nil, fmt.Errorf(`keep_best=%q: the name does not show which values are better: write "max:%[1]s" or "min:%[1]s"`, argument)
	}
	return k, nil
}

func (k *bestKeeper) metric() string {
	if k.lower {
		return "min:" + k.name
	}
	return "max:" + k.name
}

// open reads what the study has kept, and refuses one whose earlier rounds were not judged by this metric.
func (k *bestKeeper) open(s *study) (err error) {
	if k == nil {
		return nil
	}
	if k.dir, err = filepath.Abs(s.dir); err != nil { // The user's code may change the parent's working directory.
		return err
	}
	if k.kept, err = rundir.ReadBest(k.dir); err != nil {
		return attach.ErrUsage.Wrap(err)
	}
	if !s.hasBegun() || k.kept.Metric != k.metric() {
		k.kept = rundir.Best{}
	}
	var missed uint64
	if s.hasBegun() { // The run reports a damaged file, and repeats the rounds after its latest save.
		saved, _ := rundir.ReadStudyModel(s.dir, k.layout, false)
		_ = federated.ReadRounds(s.dir, func(r *watch.Round) error {
			if value, ok := evaluationOf(r)[k.name]; ok && r.Round <= saved.Round && k.improves(value) {
				missed = r.Round
			}
			return nil
		})
	}
	if missed > 0 {
		return attach.ErrUsage.Errorf("the run in %s had round %d without keep_best=%q, and that model is gone: leave it out, or choose another dir=",
			s.dir, missed, k.metric())
	}
	return nil
}

func (k *bestKeeper) improves(value float64) bool {
	return k.kept.Round == 0 || k.lower && value < k.kept.Value || !k.lower && value > k.kept.Value
}

// note takes the record of a round, before the hook of [bestKeeper.follow] gets its model.
func (k *bestKeeper) note(r *watch.Round) error {
	if k == nil {
		return nil
	}
	k.latest = evaluationOf(r)
	_, found := k.latest[k.name]
	isComplete := len(k.latest) > 0 && (!k.central || len(r.Measures) > 0) // evaluate= may skip rounds.
	if found || !isComplete || k.kept.Round > 0 {
		return nil
	}
	return attach.ErrUsage.Errorf("keep_best: the evaluation of round %d has no %q: choose one of %s",
		r.Round, k.name, strings.Join(slices.Sorted(maps.Keys(k.latest)), ", "))
}

// follow makes the keeper a part of the hook AfterRound.
func (k *bestKeeper) follow(hooks *federated.Hooks) {
	if k == nil {
		return
	}
	own := hooks.AfterRound
	hooks.AfterRound = func(ctx context.Context, q *round.Question, params []float32) (stop bool, _ error) {
		if value, ok := k.latest[k.name]; ok && k.improves(value) {
			k.kept = rundir.Best{Metric: k.metric(), Round: q.Round, Value: value}
			if err := rundir.SaveBest(k.dir, k.layout, params, k.kept); err != nil {
				return false, err
			}
		}
		if own == nil {
			return false, nil
		}
		return own(ctx, q, params)
	}
}

// round returns the round of the best model, or 0 if there is none.
func (k *bestKeeper) round() uint64 {
	if k == nil {
		return 0
	}
	return k.kept.Round
}

// evaluationOf returns the metrics of the global model after a round, under the names that result.rounds has for them.
// The training's metrics are not among them, because they describe the clients' own models.
func evaluationOf(r *watch.Round) map[string]float64 {
	all := maps.Clone(r.ClientMetrics)
	if all == nil {
		all = map[string]float64{}
	}
	for name, value := range r.ClientMetrics {
		all["client_"+name] = value
	}
	if r.Judged != nil {
		all[measure.ClientLoss.Name] = r.ClientLoss
	}
	for _, v := range r.Measures {
		all[v.Name] = v.Value
	}
	return all
}
