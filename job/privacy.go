package job

import (
	"errors"
	"fmt"
	"math"
	"strconv"

	"tributary/internal/base/shell"
	"tributary/internal/core/aggregate"
	"tributary/internal/core/privacy"
	"tributary/layout"
	"tributary/objective"
	"tributary/optim"
)

// Privacy makes a federated job differentially private for each client; see docs/privacy.md.
type Privacy struct {
	Epsilon float64  `json:"epsilon" yaml:"epsilon"`
	Delta   float64  `json:"delta" yaml:"delta"`
	Clip    ClipNorm `json:"clip" yaml:"clip"`
	// Noise is the noise multiplier. Zero selects the smallest one with which all rounds fit the budget.
	Noise float64 `json:"noise,omitempty" yaml:"noise,omitempty"`
	// LargeOrders is [privacy.Settings.LargeOrders]. Job files default to true, and jobs that 0.2.0 stored lack it.
	LargeOrders bool `json:"large_orders,omitempty" yaml:"large_orders,omitempty"`
}

// ClipNorm is the largest norm of a client's update in a private job: a number, or [AdaptiveClip].
type ClipNorm float64

// AdaptiveClip, written as "adaptive", makes the clipping norm follow the median norm of the updates.
const AdaptiveClip ClipNorm = -1

// String returns the norm as a job file has it.
func (c ClipNorm) String() string {
	if c == AdaptiveClip {
		return "adaptive"
	}
	return strconv.FormatFloat(float64(c), 'g', -1, 64)
}

// MarshalText implements encoding.TextMarshaler.
func (c ClipNorm) MarshalText() ([]byte, error) { return []byte(c.String()), nil }

// UnmarshalText parses a number or the word adaptive.
func (c *ClipNorm) UnmarshalText(b []byte) error {
	x, err := strconv.ParseFloat(string(b), 64)
	switch {
	case string(b) == AdaptiveClip.String():
		*c = AdaptiveClip
	case err != nil || !(x >= 0 && x <= math.MaxFloat64):
		return fmt.Errorf("want a number above 0, or adaptive, got %.40q", b)
	default:
		*c = ClipNorm(x)
	}
	return nil
}

// IsPrivate reports whether the job trains with differential privacy.
func (s *Spec) IsPrivate() bool { return s.Privacy != Privacy{LargeOrders: s.Privacy.LargeOrders} }

// PrivacyPlan returns the noise multiplier, the sampling and the accountant of a private job. It returns nil without an
// error if the job is not private.
func (s *Spec) PrivacyPlan() (*privacy.Plan, error) {
	if !s.IsPrivate() {
		return nil, nil
	}
	p, f := &s.Privacy, &s.Federated
	if p.Clip != AdaptiveClip && !(p.Clip > 0) {
		return nil, privacy.ErrSettings
	}
	return privacy.NewPlan(privacy.Settings{Epsilon: p.Epsilon, Delta: p.Delta, Clip: max(0, float64(p.Clip)), Noise: p.Noise,
		Clients: f.Clients, Expected: f.Trained(), Rounds: f.Rounds, LargeOrders: p.LargeOrders})
}

// rounds returns the number of rounds of a federated job. A private job finishes before the round that would exceed its
// budget.
func (s *Spec) rounds() uint64 {
	if p, _ := s.PrivacyPlan(); p != nil { // Validate reports the error.
		return min(s.Federated.Rounds, p.MaxRounds)
	}
	return s.Federated.Rounds
}

// Evaluators returns the number of clients that evaluate the model after a round. A private job has none, because their
// answers would have no noise.
func (s *Spec) Evaluators() int {
	if s.IsPrivate() {
		return 0
	}
	return s.Federated.Evaluated()
}

// fewClients is the population below which the noise usually outweighs the updates.
const fewClients = 100

// PrivacyWarnings returns messages about settings of a private job that are allowed but probably not intended.
func (s *Spec) PrivacyWarnings() (all []string) {
	if !s.IsPrivate() {
		return nil
	}
	f := &s.Federated
	if f.Clients < fewClients {
		all = append(all, fmt.Sprintf("privacy protects whole clients, and with %d clients, fewer than %d, the noise will probably outweigh their updates",
			f.Clients, fewClients))
	}
	if s.Privacy.Delta*float64(f.Clients) >= 1 {
		all = append(all, fmt.Sprintf("privacy.delta is %v, which would allow publishing one of the %d clients: want a much smaller one", s.Privacy.Delta, f.Clients))
	}
	if err := s.CheckPrivateSchema(); err != nil {
		all = append(all, err.Error())
	}
	if f.FractionEvaluate > 0 {
		all = append(all, "federated.fraction_evaluate has no effect: the clients of a private job do not evaluate, because their answers would have no noise")
	}
	return all
}

// CheckPrivateSchema returns an error if the job is private and would derive its schema from the rows that it protects.
// A cluster refuses to start such a job, but continues one that it has stored.
func (s *Spec) CheckPrivateSchema() error {
	const leak = "the model of a private job would publish a schema that follows from the protected data, such as rare words and extreme values: "
	switch traits := s.Data.traits(); {
	case !s.IsPrivate() || !traits.NeedsPath || s.Data.Schema != "":
		return nil
	case !traits.Takes("schema"):
		return Problems{{Path: "data.name", Text: leak + "want a table with data.schema, or your own clients"}}
	}
	return Problems{{Path: "data.schema", Text: leak + "write one from public rows with tributary data sample.csv --public -o schema.json, and set data.schema"}}
}

// CheckPrivateSchema is [Spec.CheckPrivateSchema] for a job whose data were read. It also refuses a schema file that
// is not stated to be public.
func (r *Record) CheckPrivateSchema() error {
	if r.Data == nil || r.Data.NotPublic == "" {
		return r.Spec.CheckPrivateSchema()
	}
	path := shell.Quote(r.Spec.Data.Schema)
	return Problems{{Path: "data.schema", Text: fmt.Sprintf("the model of a private job publishes its schema, with rare words and extreme values, and %s %s: "+
		"write it from public or invented rows with tributary data sample.csv --public -o %s", path, r.Data.NotPublic, path)}}
}

// checkPrivacy checks the section privacy. rule is the update rule, or nil if that is invalid.
func (s *Spec) checkPrivacy(c *checker, rule optim.Rule[float32]) {
	if !s.IsPrivate() {
		return
	}
	if s.Kind() != KindFederated {
		c.bad("privacy", "protects the clients of a federated job: add the section federated, or leave it out")
		return
	}
	p := &s.Privacy
	c.above0("privacy.epsilon", p.Epsilon)
	if !(p.Delta >= privacy.MinDelta && p.Delta < 1) {
		c.bad("privacy.delta", "got %v, want %v or more, and well below 1 / federated.clients", p.Delta, privacy.MinDelta)
	}
	if p.Clip != AdaptiveClip && !(p.Clip >= privacy.MinClip && p.Clip <= privacy.MaxClip) {
		c.bad("privacy.clip", "got %v, want the largest norm of a client's update, such as 1, or adaptive", p.Clip)
	}
	if p.Noise != 0 && !(p.Noise >= privacy.MinNoise && p.Noise <= privacy.MaxNoise) {
		c.bad("privacy.noise", "got %v, want %v to %v, or leave it out for the smallest that fits the rounds", p.Noise, privacy.MinNoise, privacy.MaxNoise)
	}
	var budget *privacy.BudgetError
	if _, err := s.PrivacyPlan(); errors.As(err, &budget) {
		or := "a larger privacy.delta"
		if p.Noise != 0 {
			or = "a larger privacy.noise"
		}
		c.bad("privacy.epsilon", "got %v, and %v: want at least that, or %s", p.Epsilon, budget, or)
	}
	s.checkPrivateRounds(c, rule)
}

// checkPrivateRounds refuses the settings through which a client could affect the result other than by its clipped update.
func (s *Spec) checkPrivateRounds(c *checker, rule optim.Rule[float32]) {
	const competes, unclipped = "whether a client counts must not depend on other clients", "only a client's update is clipped"
	local, _ := s.LocalWork() // checkLocal reports the error.
	loss, _ := objective.Lookup(s.Loss.Rule)
	for _, x := range []struct {
		path      string
		set       bool
		why, want string
	}{
		{"federated.invite", s.Federated.Invite > 1, competes, "1"},
		{"closing.quorum", s.Closing.Quorum > 0, competes, "closing.deadline alone"},
		{"closing.spread", s.Closing.Spread > 0, competes, "a fixed closing.deadline"},
		{"closing.late", s.Closing.Late == LateCounts, "an update must count in the round that sampled its client", LateDropped},
		{"aggregate.rule", s.Aggregate.Name() != "mean", "the noise is calibrated for the mean", "mean"},
		{"aggregate.by", s.Aggregate.By == aggregate.ByExamples, "all clients must have equal weights", aggregate.ByUniform},
		{"aggregate.clip", s.Aggregate.Clip != 0, "the section privacy does the clipping", "privacy.clip alone"},
		{"optimizer.rule", local.Keeps(), s.Optimizer.Rule + " keeps a state for each client", "a strategy such as FedAvg, FedProx or FedAdam"},
		{"optimizer.rule", !local.Keeps() && rule != nil && (rule.Spec().NeedsLoss || len(rule.Spec().AllRoles()) > 1),
			s.Optimizer.Rule + " needs more from clients, and " + unclipped, "a strategy such as FedAvg, FedProx or FedAdam"},
		{"rank_state", s.RankState, "clients must not keep a state", "false"},
		{"encoding.push", s.Encoding.Feedback(), "error feedback is a state of each client", "int8, bf16 or f32"},
		{"data.balance", s.Data.Balance, "it weighs examples by the data of all clients", "false"},
		{"eval.curvature", s.Eval.Curvature, "it is measured on the clients' data without noise", "false"},
		{"objective", loss.Start != nil, "its initial parameters follow from the clients' data without noise", "another objective"},
	} {
		if x.set {
			c.bad(x.path, "does not go with privacy, because %s: want %s", x.why, x.want)
		}
	}
}

// CheckPrivateTensors returns an error if the job is private and one of its model's tensors is a buffer.
func (s *Spec) CheckPrivateTensors(tensors []layout.Tensor) error {
	for i := range tensors {
		if t := &tensors[i]; t.Buffer && s.IsPrivate() {
			return Problems{{Path: "privacy", Text: fmt.Sprintf(
				"tensor %q is a buffer, and buffers are not clipped: want a model without buffers, for example with group normalization for batch normalization, "+
					"and with persistent=False in register_buffer for a constant", t.Name)}}
		}
	}
	return nil
}
