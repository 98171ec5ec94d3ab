package job

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// effect says what a change of a field affects in the rest of a run.
type effect uint8

const (
	onServers  effect = iota // Workers can keep their copy of the job.
	onWorkers                // Workers must load the job again.
	onTraining               // Later results change too. A search keeps such a field, so that its trials stay comparable.
)

// changeable lists the fields and sections that may change when a job is resumed, because its checkpoints and the
// results that it has computed so far stay valid. A * stands for the name of a table or the index of a group.
// [Spec.CheckAmendment] has the few conditions.
var changeable = map[string]effect{
	"workers": onServers, "replicas": onServers, "publish": onServers, "checkpoint": onServers, "eval": onServers, "timeouts": onServers, "embedding_memory": onServers,

	"level": onWorkers, "window": onWorkers, "memory_budget": onWorkers, "data.path": onWorkers, "data.encoding": onWorkers, "search.timeout": onWorkers,

	"steps": onTraining, "federated.rounds": onTraining, "decentralized.rounds": onTraining,
	"on_bad": onTraining, "on_loss": onTraining, "recompute": onTraining, "closing": onTraining, "encoding": onTraining, "aggregate.clip": onTraining,
	"optimizer.hyper.lr": onTraining, "optimizer.hyper.weight_decay": onTraining, "optimizer.schedule": onTraining, "optimizer.clip": onTraining,
	"optimizer.groups.*.hyper.lr": onTraining, "optimizer.groups.*.hyper.weight_decay": onTraining, "optimizer.groups.*.clip": onTraining,
	"embeddings.*.hyper.lr": onTraining, "embeddings.*.expire": onTraining,
	"federated.fraction_train": onTraining, "federated.min_train_nodes": onTraining, "federated.invite": onTraining,
	"federated.fraction_evaluate": onTraining, "federated.min_evaluate_nodes": onTraining, "federated.min_available_nodes": onTraining,
	"federated.all_sites": onTraining, "federated.max_delta": onTraining, "federated.max_examples": onTraining, "federated.config": onTraining, "federated.steered": onTraining,
	"federated.local.lr": onTraining, "federated.local.schedule": onTraining, "federated.local.epochs": onTraining,
	"secure_sum.roster": onTraining, "round_aggregate": onTraining,
}

// CanChange reports whether the field with the given path, as in the manual, may change when a job is resumed. If only
// some entries of a map may, it returns false and their names.
func CanChange(path string) (whole bool, entries []string) {
	path = strings.NewReplacer("[]", ".*", "NAME", "*").Replace(path) + "."
	for _, p := range slices.Sorted(maps.Keys(changeable)) {
		if strings.HasPrefix(path, p+".") {
			return true, nil
		}
		if name, ok := strings.CutPrefix(p, path); ok {
			entries = append(entries, name)
		}
	}
	return false, entries
}

// Change is a difference between two specifications in a field that may change when a job is resumed.
type Change struct {
	keys     []string
	from, to any // as in a [tree]; nil if the field is left out
	effect   effect
}

// Path returns the path of the field, such as closing.quorum.
func (c Change) Path() string { return strings.Join(c.keys, ".") }

// String describes the change, as in `on_bad from "halt" to "null"`.
func (c Change) String() string {
	text := func(v any) string {
		if v == nil {
			return "its default"
		}
		b, _ := json.Marshal(v) // It was decoded from JSON.
		return fmt.Sprintf("%.40s", b)
	}
	return fmt.Sprintf("%s from %s to %s", c.Path(), text(c.from), text(c.to))
}

// Reversed returns the change that undoes c.
func (c Change) Reversed() Change {
	c.from, c.to = c.to, c.from
	return c
}

// AffectsWorkers reports whether workers must load the job again after the change.
func (c Change) AffectsWorkers() bool { return c.effect != onServers }

// NamedIn reports whether a job file in JSON gives the field a value, directly or by a short form of its section.
func (c Change) NamedIn(file []byte) bool {
	var v any
	_ = json.Unmarshal(file, &v) // A malformed file names nothing.
	for _, key := range c.keys {
		if _, short := v.(string); short {
			break
		}
		v = children(v)[key]
	}
	return v != nil
}

// Changes returns the differences from s to the specification to in the fields that may change on resume, by path.
func (s *Spec) Changes(to *Spec) []Change {
	var all []Change
	var walk func(keys, pattern []string, a, b any, e effect)
	walk = func(keys, pattern []string, a, b any, e effect) {
		x, y := children(a), children(b)
		_, fromSection := a.(tree)
		_, toSection := b.(tree)
		switch {
		case reflect.DeepEqual(a, b):
		case len(pattern) == 0 && !(fromSection && toSection):
			all = append(all, Change{keys, a, b, e})
		case len(pattern) > 0 && pattern[0] != "*":
			walk(append(slices.Clip(keys), pattern[0]), pattern[1:], x[pattern[0]], y[pattern[0]], e)
		default:
			for _, key := range keysOf(x, y) {
				if len(pattern) == 0 || x[key] != nil && y[key] != nil { // No table or group may come or go.
					walk(append(slices.Clip(keys), key), pattern[min(1, len(pattern)):], x[key], y[key], e)
				}
			}
		}
	}
	a, b := s.settingsTree(), to.settingsTree()
	for _, path := range slices.Sorted(maps.Keys(changeable)) {
		if e := changeable[path]; e != onTraining || !s.IsSearch() {
			walk(nil, strings.Split(path, "."), a, b, e)
		}
	}
	return all
}

// With returns a copy of s in which the given changes have been made.
func (s *Spec) With(changes []Change) *Spec {
	t := s.settingsTree()
	for _, c := range changes {
		put(t, c.keys, c.to)
	}
	b, err := json.Marshal(t)
	out := &Spec{Data: Data{Reading: s.Data.Reading}, resolved: s.resolved}
	if err == nil {
		err = json.Unmarshal(b, out)
	}
	if err != nil {
		panic(err) // Every value comes from the same field of a specification.
	}
	out.Model.Tensors = slices.Clone(s.Model.Tensors)
	return out
}

// tree is a decoded JSON object. Its numbers are json.Number, so that large integers stay exact.
type tree = map[string]any

// settingsTree is [Spec.tree] without the model's tensors, which are many and never change.
func (s *Spec) settingsTree() tree {
	settings := *s
	settings.Model.Tensors = nil
	return settings.tree()
}

func (s *Spec) tree() (t tree) {
	b, err := json.Marshal(s)
	if err == nil {
		d := json.NewDecoder(bytes.NewReader(b))
		d.UseNumber()
		err = d.Decode(&t)
	}
	if err != nil {
		panic(err) // a specification that was read can be written
	}
	return t
}

// children returns the entries of an object, or those of a list by their index. Other values have none.
func children(v any) tree {
	list, ok := v.([]any)
	if !ok {
		t, _ := v.(tree)
		return t
	}
	t := tree{}
	for i, item := range list {
		t[strconv.Itoa(i)] = item
	}
	return t
}

// keysOf returns the keys that either tree has, in order.
func keysOf(a, b tree) []string {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.Sort(keys)
	return slices.Compact(keys)
}

// put sets the value below t at the given keys, or removes it if v is nil.
func put(t tree, keys []string, v any) {
	for _, key := range keys[:len(keys)-1] {
		if t[key] == nil {
			t[key] = tree{}
		}
		t = children(t[key])
	}
	if last := keys[len(keys)-1]; v == nil {
		delete(t, last)
	} else {
		t[last] = v
	}
}
