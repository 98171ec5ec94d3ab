package job

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"tributary/layout"
)

// kept gives the reason why a field cannot change, for fields that have a more specific reason than that the results
// depend on them.
var kept = map[string]string{
	"name":    "its checkpoints and metrics are stored under it",
	"model":   "its checkpoints hold the parameters of this one",
	"servers": "it is fixed at submit; with servers: 0 a job takes all that join",
	"shards":  "only tributary resume --shards changes it, on a cluster",
	"chunk":   "its checkpoints are split into chunks by it",
	"chunks":  "its checkpoints are split into chunks by it",
}

// CheckAmendment returns a [Problems] error unless a run of s can be resumed with the specification to. Only the fields
// of [CanChange] may differ.
func (s *Spec) CheckAmendment(to *Spec) error {
	var ps Problems
	refuse := func(path, why string) {
		ps = append(ps, Problem{Path: path, Text: "cannot change in a run: " + why + "; begin a new one for that"})
	}
	to = to.KeepingRanks(s).keepingReading(s)
	was, now := s.withDefaults(), to.withDefaults()
	if s.RankCount() == to.RankCount() {
		was.Ranks = now.Ranks
	}
	if s.HasSecureSum() != to.HasSecureSum() {
		refuse("secure_sum", "its sites have agreed to what the servers see")
		return ps
	}
	if s.HasSecureSum() { // The number of clients follows the roster.
		was.Federated.Clients = now.Federated.Clients
	}
	a, b := was.With(was.Changes(now)).settingsTree(), now.settingsTree()
	for _, name := range keysOf(a, b) {
		if reflect.DeepEqual(a[name], b[name]) && (name != "model" || slices.EqualFunc(s.Model.Tensors, to.Model.Tensors, sameTensor)) {
			continue
		}
		why := cmp.Or(kept[name], "what it has computed so far depends on it")
		if _, parts := CanChange(name); len(parts) > 0 && !s.IsSearch() {
			why += " (except " + strings.Join(parts, ", ") + ")"
		}
		refuse(name, why)
	}
	if x, y := s.Encoding, to.Encoding; x != y && (x.Feedback() || y.Feedback() || x.Push == Seeds || y.Push == Seeds || s.HasFragments()) {
		refuse("encoding", "topk, sign, seeds and diloco keep state that depends on it")
	}
	switch x, y := &s.Federated, &to.Federated; {
	case len(ps) > 0 || !s.IsFederated():
	case s.IsPrivate() && s.Privacy.Noise == 0 && x.Rounds != y.Rounds:
		refuse("federated.rounds", "its noise spreads the privacy budget over these rounds")
	case s.IsPrivate() && (x.FractionTrain != y.FractionTrain || x.MinTrainNodes != y.MinTrainNodes || x.Invite != y.Invite):
		refuse("federated", "the privacy budget that it has spent depends on fraction_train, min_train_nodes and invite")
	case s.Draws() != to.Draws() && s.KeepsStates():
		refuse("closing", "its clients keep state, which checkpoints store in one way if rounds wait for all clients, and in another if not")
	case !s.IsPrivate() && !s.HasSecureSum() && s.Places() != to.Places():
		refuse("federated", fmt.Sprintf("its rounds have room for %d clients, and with this fraction_train, min_train_nodes and invite they would have %d", s.Places(), to.Places()))
	}
	if len(ps) > 0 {
		return ps
	}
	return nil
}

func sameTensor(a, b layout.Tensor) bool {
	return a.Name == b.Name && slices.Equal(a.Shape, b.Shape) && a.Buffer == b.Buffer && a.Merge == b.Merge &&
		a.NoDecay == b.NoDecay && a.Init == b.Init && a.Group == b.Group
}

// KeepingRanks returns s, or a copy that names the number of ranks of old if s would take another number from its workers.
func (s *Spec) KeepingRanks(old *Spec) *Spec {
	if s.Ranks != 0 || s.RankCount() == old.RankCount() || s.IsFederated() || s.IsSearch() {
		return s
	}
	c := *s
	c.Ranks = old.RankCount()
	return &c
}

// Amendment holds what a job's record remembers of the changes to its specification.
type Amendment struct {
	// Count is the number of changes. A coordinator reports it, which shows whether it has restarted with the latest one.
	Count int `json:"count"`
	// ExpireFrom has, for each table that was given an expire later, the update from which the ages of its rows count.
	ExpireFrom map[string]uint64 `json:"expire_from,omitempty"`
	// Described has the settings, without the model, that the job's script gave when it last changed the job. A script
	// that still gives these does not undo an operator's later changes.
	Described *Spec `json:"described,omitempty"`
	// Ending identifies the stop or halt at which the script did so. Its other processes continue the job from there.
	Ending string `json:"ending,omitempty"`
}

// StepsField returns the path of the job field that determines [Spec.StepCount].
func (s *Spec) StepsField() string { return kinds[s.Kind()].stepsField }

// Amend returns a copy of the record with the specification s, or an error if the job cannot be resumed with s. The
// caller must call [Record.StartAges] on the copy if the job has begun.
func (r *Record) Amend(s *Spec) (*Record, error) {
	if err := r.Spec.CheckAmendment(s); err != nil {
		return nil, err
	}
	if r.Data == nil && r.Spec.Data.Path != s.Data.Path {
		return nil, Problems{{Path: "data.path", Text: "cannot change in this run, which has no digest of its data: copy the data back to " + r.Spec.Data.Path}}
	}
	a := *r
	a.Spec = s.KeepingRanks(r.Spec).keepingReading(r.Spec)
	a.Amendment.Count++
	if a.Began == nil {
		a.Began = r.Spec
	}
	return &a, nil
}

// StartAges makes the rows of the tables that did not expire in old count as pushed at the given step, unless the job
// has [Record.RowSteps]. Such a table has not stored when its rows were pushed, so all of them would expire at once.
func (r *Record) StartAges(old *Spec, step uint64) {
	if r.RowSteps {
		return
	}
	if r.Spec.Staleness < 0 { // An asynchronous job makes one update per rank and step.
		step *= uint64(r.Spec.RankCount())
	}
	from := map[string]uint64{}
	maps.Copy(from, r.Amendment.ExpireFrom)
	for name, e := range r.Spec.Embeddings {
		if e.Expire > 0 && old.Embeddings[name].Expire == 0 {
			from[name] = step
		}
	}
	if len(from) > 0 {
		r.Amendment.ExpireFrom = from
	}
}

// Origin returns the encoded record as it was before any amendment. Checkpoints identify their job by it.
func (r *Record) Origin() ([]byte, error) {
	if r.Began == nil {
		return r.Encode()
	}
	o := *r
	o.Spec, o.Began, o.Amendment = r.Began, nil, Amendment{}
	b, err := o.Encode()
	if err != nil {
		return nil, fmt.Errorf("as it began: %w", err)
	}
	return b, nil
}
