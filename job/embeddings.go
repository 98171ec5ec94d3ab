package job

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strings"

	"tributary/internal/core/table"
	"tributary/layout"
	"tributary/optim"
)

// Embedding describes an embedding table, which lives only on the servers and has a row for each id that was pushed.
// Only Dim is required.
type Embedding struct {
	Dim int `json:"dim" yaml:"dim"`
	// Rule names the table's update rule, which must support sparse gradients. The default is adagrad.
	Rule  string         `json:"rule,omitempty" yaml:"rule,omitempty"`
	Hyper map[string]any `json:"hyper,omitempty" yaml:"hyper,omitempty"`
	// Init describes the initial rows. The default kind is normal, and the default scale of random rows is 0.01.
	Init layout.Init `json:"init,omitzero" yaml:"init,omitempty"`
	// Expire is the number of consecutive steps without a push after which a row counts as absent. Zero means never.
	Expire uint64 `json:"expire,omitempty" yaml:"expire,omitempty"`
	// Admit is the probability that a push creates the row of an id that has none. Nil means 1.
	Admit *float64 `json:"admit,omitempty" yaml:"admit,omitempty"`
}

const (
	// DefaultEmbeddingMemory is the limit on a job's tables if [Spec.EmbeddingMemory] is 0.
	DefaultEmbeddingMemory Bytes = 2 << 30
	// EmbeddingCheckpointEvery is the default of checkpoint.every in a job file with tables.
	EmbeddingCheckpointEvery = 1000

	maxTables = 1 << 10
	// maxBucketMemory keeps the rows of one chunk within the positions that a bucket can address.
	maxBucketMemory = 64 << 30
)

// tableNameForm matches valid names of tables, which include the names that PyTorch gives to nested modules.
var tableNameForm = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.-]{0,199}$`)

// WithDefaults returns e with the default rule and initialization filled in.
func (e Embedding) WithDefaults() Embedding {
	e.Rule, e.Init.Kind = cmp.Or(e.Rule, "adagrad"), cmp.Or(e.Init.Kind, layout.Normal)
	if e.Init.Kind == layout.Normal || e.Init.Kind == layout.Uniform {
		e.Init.Scale = cmp.Or(e.Init.Scale, 0.01)
	}
	return e
}

// HasTables reports whether the job has embedding tables.
func (s *Spec) HasTables() bool { return len(s.Embeddings) > 0 }

// TableMemory returns the limit on the memory of all of the job's tables together. It is 0 for a job without tables.
func (s *Spec) TableMemory() Bytes {
	if !s.HasTables() {
		return 0
	}
	return cmp.Or(s.EmbeddingMemory, DefaultEmbeddingMemory)
}

// NewTables creates the job's tables with their update rules, in the order of their names.
func (s *Spec) NewTables() ([]table.Table, error) {
	if !s.HasTables() {
		return nil, nil
	}
	jobLR, err := s.BaseLR()
	if err != nil {
		return nil, err
	}
	var tables []table.Table
	for _, name := range slices.Sorted(maps.Keys(s.Embeddings)) {
		e := s.Embeddings[name].WithDefaults()
		t := table.Table{Name: name, Dim: e.Dim, Init: e.Init, Expire: e.Expire, Admit: e.Admit, JobLR: jobLR}
		if s.Staleness < 0 { // An asynchronous job makes one update per rank and step.
			t.Expire *= uint64(s.RankCount())
		}
		if t.Rule, t.LR, err = e.newRule(); err != nil {
			return nil, fmt.Errorf("embeddings.%s: %w", name, err)
		}
		tables = append(tables, t)
	}
	return tables, nil
}

// newRule returns the table's update rule and its base learning rate.
func (e Embedding) newRule() (optim.Rule[float32], float64, error) {
	rule, err := optim.New[float32](e.Rule, e.Hyper)
	if err != nil {
		return nil, 0, err
	}
	lr, err := baseLR(e.Rule, e.Hyper)
	return rule, lr, err
}

// padded returns the specification and the tensors for the record of a job with tables. Every chunk owns a bucket of
// rows, so the fields chunks and chunk give the fewest chunks and their greatest length.
func (s *Spec) padded() (*Spec, []layout.Tensor) {
	c := *s
	tensors, length := table.Pad(s.Model.Tensors, s.fewestChunks(), cmp.Or(s.Chunk, layout.MaxChunkLen))
	c.Chunk = length
	return &c, tensors
}

func (s *Spec) fewestChunks() int { return max(s.Chunks, table.MinChunks) }

// withTableDefaults returns a copy of the job's tables with their defaults filled in.
func (s *Spec) withTableDefaults() map[string]Embedding {
	all := maps.Clone(s.Embeddings)
	for name, e := range all {
		all[name] = e.WithDefaults()
	}
	return all
}

// checkEmbeddings checks the job's tables, and their compatibility with the rest of the job. rule is the update rule of
// the dense parameters, or nil if that is invalid.
func (s *Spec) checkEmbeddings(c *checker, rule optim.Rule[float32]) {
	if !s.HasTables() {
		if s.EmbeddingMemory != 0 {
			c.bad("embedding_memory", "has no meaning without the section embeddings")
		}
		return
	}
	if path, why := s.tablesConflict(rule); why != "" {
		c.bad(path, "%s", why)
	}
	if most := Bytes(s.fewestChunks()) * maxBucketMemory; s.TableMemory() < 1<<10 || s.TableMemory() > most {
		c.bad("embedding_memory", "got %v, want 1KiB to %v; more chunks allow more", s.EmbeddingMemory, most)
	}
	if len(s.Embeddings) > maxTables {
		c.bad("embeddings", "got %d tables, want at most %d: columns can share one table", len(s.Embeddings), maxTables)
		return
	}
	for _, name := range slices.Sorted(maps.Keys(s.Embeddings)) {
		if !tableNameForm.MatchString(name) {
			c.bad("embeddings", "the name %.40q is not valid: want up to 200 letters, digits, _, . and -", name)
			continue
		}
		s.Embeddings[name].WithDefaults().check(c, "embeddings."+name)
	}
	for _, t := range s.Model.Tensors {
		i := strings.LastIndexByte(t.Name, '.')
		_, isTable := s.Embeddings[t.Name[:max(i, 0)]]
		if t.Name == table.Padding || isTable && (t.Name[i+1:] == "ids" || t.Name[i+1:] == "rows") {
			c.bad("model.tensors", "the name %q is reserved for embedding tables: rename the tensor", t.Name)
		}
	}
}

func (e Embedding) check(c *checker, path string) {
	c.between(path+".dim", e.Dim, 1, table.MaxDim)
	c.steps(path+".expire", e.Expire, 0)
	if e.Admit != nil && !(*e.Admit >= 0 && *e.Admit <= 1) {
		c.bad(path+".admit", "got %v, want a probability from 0 to 1", *e.Admit)
	}
	c.word(path+".init.kind", string(e.Init.Kind), []string{string(layout.Zeros), string(layout.Constant), string(layout.Uniform), string(layout.Normal)})
	if !(math.Abs(e.Init.Scale) <= 1e30) {
		c.bad(path+".init.scale", "got %v, want -1e30 to 1e30", e.Init.Scale)
	}
	const sparseRules = "want adagrad, adam_lazy, ftrl, or sgd without momentum"
	switch rule, _, err := e.newRule(); {
	case errors.Is(err, optim.ErrUnknownRule):
		c.bad(path+".rule", "there is no optimizer %.40q: %s", e.Rule, sparseRules)
	case err != nil:
		c.errors(path+".hyper", err)
	case !table.Supports(rule.Spec()):
		c.bad(path+".rule", "got %s, which with these settings does not support sparse gradients: %s", e.Rule, sparseRules)
	}
}

// tablesConflict returns the first field that a job with tables cannot have, and the reason. The reason is empty if
// there is none.
func (s *Spec) tablesConflict(rule optim.Rule[float32]) (path, why string) {
	const localSteps = "cannot be combined with embeddings, because local steps need a private copy of the rows: leave one of them out"
	const oneGradient = "but the rows of embeddings get one plain gradient per step"
	switch {
	case s.IsSearch():
		return "search", "cannot be combined with embeddings, because trials have no tables: leave one of them out"
	case s.IsFederated():
		return "federated", localSteps
	case s.IsDecentralized():
		return "decentralized", localSteps
	case s.HasFragments():
		return "diloco", localSteps
	case s.HasWorld():
		return "world", "cannot be combined with embeddings, because policies have no tables: leave one of them out"
	case !s.OwnWorkers():
		return "embeddings", fmt.Sprintf("the built-in model %s has no tables: want model.kind: tensors, with your own workers", s.Model.Kind)
	case !s.Estimate.IsZero():
		return "estimate", "estimates gradients from losses, " + oneGradient + ": leave it out"
	case s.Optimizer.Shadow != optim.ShadowSpec{}:
		return "optimizer.shadow", "keeps a second copy of the parameters, but the rows of embeddings have none: leave it out"
	case s.Closing.Late == LateCounts:
		return "closing.late", "count needs old versions, but embeddings do not keep their old rows: want drop"
	}
	if agg, err := s.NewAggregate(); err == nil && !agg.Spec().Sparse() {
		return "aggregate", "this aggregation needs all elements from every rank, but ranks push only some rows of embeddings: want the aggregation rule mean, without clip"
	}
	if rule == nil {
		return "", ""
	}
	switch r := rule.Spec(); {
	case r.Eval != "" || r.Beside != "":
		return "optimizer.rule", r.Name + " evaluates a second copy of the parameters, but the rows of embeddings have none: want another optimizer, such as adamw"
	case len(r.Phases) > 1 || r.Perturb != nil || r.Compete != optim.Competition{} || !slices.Equal(r.AllRoles(), []optim.Role{optim.Grad}):
		return "optimizer.rule", r.Name + " needs more than the gradient at the parameters, " + oneGradient + ": want another optimizer, such as adamw"
	}
	return "", ""
}
