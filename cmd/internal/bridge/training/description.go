package training

import (
	"cmp"
	"encoding/json"
	"errors"
	"strconv"
	"strings"

	"tributary/cmd/internal/local/export"
	"tributary/job"
	"tributary/job/jobfile"
)

// Description holds the fields with which the parent describes its job, and the initial values of a new one.
type Description struct {
	Job    json.RawMessage `json:"job"`    // a job file as JSON, with the tensors in their order in shared memory
	Worker string          `json:"worker"` // the worker's name
	// AnyRanks says that the number of ranks in Job is only the launcher's default. If the job already exists, its
	// number of ranks is used instead.
	AnyRanks bool `json:"any_ranks"`
	// BFloat16 names the trained tensors that the parent holds in bfloat16.
	BFloat16 []string `json:"bfloat16"`
	// OuterSteps says that the job's steps are rounds of DiLoCo, although it has no fragments.
	OuterSteps bool   `json:"outer_steps"`
	Saved      string `json:"saved"` // the state from which a learner resumes, if any

	Values bool     `json:"values"` // The shared memory begins with the initial parameters for a new job.
	Slots  []string `json:"slots"`  // the rule's state tensors whose initial values follow the parameters
	// OnDemand says that the parent writes the initial values only when it is asked to; see [attach.Memory.OnDemand].
	OnDemand bool `json:"on_demand"`
	// TensorState replaces Slots if the optimizer state after the parameters is laid out tensor by tensor.
	TensorState []stateEntry `json:"tensor_state"`
	// InitialRows names the file with the initial rows of each embedding table.
	InitialRows map[string]export.Source `json:"initial_rows"`
	Base        describedBase            `json:"base"`

	Frozen int `json:"frozen"` // the number of tensors in the parent's model that the job does not train
	// FrozenDigests has the digest of each frozen tensor by name. It is nil if the parent does not know them.
	FrozenDigests map[string]string `json:"frozen_digests"`
	PEFT          *job.PEFTAdapter  `json:"peft_adapter"`  // becomes [job.Record.PEFT]
	ScriptFolder  string            `json:"script_folder"` // becomes [job.Record.Folder]
	LaunchRanks   int               `json:"launch_ranks"`  // becomes [job.Record.LaunchRanks]
	Seeds         job.ScriptSeeds   `json:"seeds"`         // becomes [job.Record.Seeds]
	NeedsSteps    bool              `json:"needs_steps"`   // A new job gets no default length.
	loopCode
}

// ParseJob parses the parent's description of a job. Its errors have no line numbers, because the user wrote no file.
func ParseJob(described json.RawMessage) (*job.Spec, error) {
	spec, err := jobfile.ParseDescribed(described)
	if problems := (job.Problems{}); errors.As(err, &problems) {
		for i := range problems {
			problems[i].Line = 0
		}
	}
	return spec, err
}

// names reports whether the script has set the job's field with the given path, or a field within it.
func (q *Description) names(path ...string) bool { return hasField(q.Job, strings.Join(path, ".")+".") }

// hasField implements [Description.names] for a path that ends with a dot. The keys of section may have dots too.
func hasField(section json.RawMessage, path string) bool {
	var fields map[string]json.RawMessage
	_ = json.Unmarshal(section, &fields) // A value that is not a section has no fields.
	for key, value := range fields {
		rest, within := strings.CutPrefix(path, key+".")
		if strings.HasPrefix(key+".", path) || within && hasField(value, rest) {
			return true
		}
	}
	return false
}

// NamesField is like [Description.names] for a path with dots.
func (q *Description) NamesField(field string) bool { return q.names(strings.Split(field, ".")...) }

// withFormerDefaults applies [job.Record.WithFormerDefaults] to the script's job. It compares with what the script gave
// before, because an operator's changes are no defaults.
func (q *Description) withFormerDefaults(spec *job.Spec, rec *job.Record) *job.Spec {
	before := *rec
	before.Spec = cmp.Or(rec.Amendment.Described, rec.Began, rec.Spec)
	return (&job.Record{Spec: spec, Named: jobfile.GivenIn(q.Job)}).WithFormerDefaults(&before).Spec
}

// namesCheckpoints reports whether the script has said when the job takes checkpoints.
func (q *Description) namesCheckpoints() bool {
	return q.names("checkpoint", "every") || q.names("checkpoint", "after")
}

// inheritRanks returns spec with the ranks and bundles of the existing job, as far as the parent has not chosen them,
// and changes q.Job likewise. Values that do not fit together stay as they are, so that the comparison reports them.
func inheritRanks(spec, existing *job.Spec, q *Description) (*job.Spec, error) {
	var err error
	if q.AnyRanks && (!spec.HasBundles() || spec.Bundle == existing.Bundle) {
		spec, q.Job, err = withField(q.Job, "ranks", existing.Ranks)
	}
	if err == nil && spec.Bundle == 0 && existing.HasBundles() && spec.RankCount() == existing.RankCount() {
		spec, q.Job, err = withField(q.Job, "bundle", existing.Bundle)
	}
	return spec, err
}

// withField returns the parent's description of the job with another value in the named field.
func withField(described json.RawMessage, name string, value int) (*job.Spec, json.RawMessage, error) {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(described, &fields); err != nil {
		return nil, nil, err
	}
	fields[name] = strconv.AppendInt(nil, int64(value), 10)
	described, err := json.Marshal(fields)
	if err != nil {
		return nil, nil, err
	}
	spec, err := jobfile.ParseDescribed(described)
	return spec, described, err
}
