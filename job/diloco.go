package job

import (
	"slices"
	"strings"
	"time"

	"tributary/internal/core/round"
	"tributary/optim"
)

// DiLoCo configures asynchronous local training (docs/diloco.md). Each worker is a learner that trains at its own
// speed, and a round merges one fragment of the learners' parameters. A step of the job is one pass over all fragments.
type DiLoCo struct {
	Every     int     `json:"every" yaml:"every"`
	Fragments int     `json:"fragments" yaml:"fragments"`
	Align     string  `json:"align" yaml:"align"`
	Mix       float64 `json:"mix" yaml:"mix"`
}

// Learners describes the simulated machines of a DiLoCo job. A list that is shorter than Count is repeated.
type Learners struct {
	Count  int       `json:"count" yaml:"count"`
	Speed  []float64 `json:"speed,omitempty" yaml:"speed,omitempty,flow"`   // inner steps per second
	Uplink []float64 `json:"uplink,omitempty" yaml:"uplink,omitempty,flow"` // Mbit/s
	MTBF   Duration  `json:"mtbf" yaml:"mtbf"`
	Repair Duration  `json:"repair" yaml:"repair"`
	LR     float64   `json:"lr" yaml:"lr"` // of the inner optimizer
}

// HasFragments reports whether the job has the section diloco.
func (s *Spec) HasFragments() bool { return s.DiLoCo != DiLoCo{} }

const learnersUseGradients = "with fragments learners train by their own gradients: leave out federated, decentralized and estimate"

// maxStreams limits the ranks of a DiLoCo job, so that the journal of a learner that reads all data streams stays
// within its size limit.
const maxStreams = 1024

func (s *Spec) checkDiLoCo(c *checker, rule optim.Rule[float32]) {
	d := &s.DiLoCo
	if !s.HasFragments() {
		if e := s.Encoding.Pull; e == Int8 || e == Int4 {
			c.bad("encoding.pull", "%s is for the commits of a job with diloco.fragments: want f32, bf16 or f16", e)
		}
		return
	}
	c.between("diloco.every", d.Every, 1, 1<<30)
	if d.Fragments < 1 || d.Fragments > max(d.Every, 1) {
		c.bad("diloco.fragments", "got %d, want 1 to every = %d", d.Fragments, d.Every)
	} else if s.Steps > maxSteps/uint64(d.Fragments) {
		c.bad("steps", "got %d, want 1 to %d", s.Steps, maxSteps/uint64(d.Fragments))
	}
	c.word("diloco.align", d.Align, []string{round.Shift, round.Replace, round.Blend})
	if !(d.Mix >= 0 && d.Mix <= 1) {
		c.bad("diloco.mix", "got %v, want 0 to 1", d.Mix)
	}
	c.between("ranks", s.RankCount(), 1, maxStreams)
	for _, x := range []struct {
		is        bool
		path, why string
	}{
		{s.Closing.Late == LateCounts, "closing.late", "a late update is relative to a version that is gone, and slow learners send early instead: want drop"},
		{s.Closing.Deadline != 0 || s.Closing.Spread != 0, "closing.deadline", "the next call ends a round: leave it out, or set closing.grace"},
		{s.Staleness != 0, "staleness", "learners never wait: want 0"},
		{s.OnLoss != Reassign, "on_loss", "streams are divided among live learners: want reassign"},
		{s.RankState, "rank_state", "a stream has only its position: want false"},
		{s.Data.Partition != Partition{}, "data.partition", "all learners read the same data: leave it out"},
		{s.Level != "applied", "level", "learners do not wait for checkpoints: want applied"},
		{s.Encoding.Feedback() || s.Encoding.Push == Seeds, "encoding.push", "an update must not depend on earlier ones: want f32, bf16, f16, int8 or int4"},
		{s.Encoding.Pull == BF16 || s.Encoding.Pull == F16, "encoding.pull", "commits are values or quantized differences: want f32, int8 or int4"},
	} {
		if x.is {
			c.bad(x.path, "with fragments %s", x.why)
		}
	}
	if s.Estimator() != nil {
		c.bad("diloco", learnersUseGradients)
	}
	if rule != nil {
		checkOuterRule(c, rule.Spec())
	} else if plain, err := optim.New[float32](s.Optimizer.Rule, nil); err == nil && !checkOuterRule(c, plain.Spec()) {
		c.problems = slices.DeleteFunc(c.problems, func(p Problem) bool { return strings.HasPrefix(p.Path, "optimizer.hyper") }) // they no longer matter
	}
	if agg, err := s.NewAggregate(); err == nil {
		if a := agg.Spec(); a.State > 0 || len(a.Slots) > 0 || len(a.Named) > 0 {
			c.bad("aggregate.rule", "%s needs earlier steps or certain ranks, and with fragments each round has other parameters and learners: want mean, rda or median", a.Name)
		}
	}
	s.checkLearners(c)
}

func checkOuterRule(c *checker, r *optim.Spec) (ok bool) {
	gathers := func(p optim.Pass) bool {
		return slices.ContainsFunc(p.Reduce, func(x optim.Reduction) bool { return x.Op == optim.Gather })
	}
	why := ""
	switch {
	case len(r.Phases) > 1 || !slices.Equal(r.AllRoles(), []optim.Role{optim.Grad}) || r.Perturb != nil:
		why = "needs more than one push of a plain gradient, and a learner sends one update"
	case r.Eval != "" || r.Beside != "":
		why = "serves a second point beside the parameters, and commits carry one"
	case slices.ContainsFunc(r.Slots, func(s optim.Slot) bool { return s.Class != optim.Element }) || slices.ContainsFunc(r.Phases[0].Passes, gathers):
		why = "works on whole tensors or the whole model, and a round has a fragment"
	default:
		return true
	}
	c.bad("optimizer.rule", "%s %s: want sgd, delayed_nesterov or adamw", r.Name, why)
	return false
}

func (s *Spec) checkLearners(c *checker) {
	l := &s.Learners
	if s.OwnWorkers() && l.Count == 0 {
		return
	}
	if l.Count < 1 || l.Count > s.RankCount() {
		c.bad("learners.count", "got %d, want 1 to ranks = %d", l.Count, s.RankCount())
	}
	unusable := func(x float64) bool { return !(x >= 1e-4 && x <= 1e6) }
	if slices.ContainsFunc(l.Speed, unusable) {
		c.bad("learners.speed", "got %v, want 0.0001 to 1000000 inner steps per second", l.Speed)
	}
	if slices.ContainsFunc(l.Uplink, unusable) {
		c.bad("learners.uplink", "got %v, want 0.0001 to 1000000 Mbit/s", l.Uplink)
	}
	if l.MTBF < 0 || l.Repair <= 0 {
		c.bad("learners.mtbf", "got %v, and a repair of %v: want 0s (no failures) or more, and a repair above 0s", time.Duration(l.MTBF), time.Duration(l.Repair))
	}
	if !(l.LR > 0 && l.LR < 1e6) {
		c.bad("learners.lr", "got %v, want more than 0", l.LR)
	}
}
