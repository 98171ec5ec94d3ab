package training

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"tributary/cmd/internal/bridge/attach"
	"tributary/internal/core/aggregate"
	"tributary/job"
	"tributary/layout"
	"tributary/optim"
)

// uncompared lists the fields in which an existing job may differ from the parent's description. The model's tensors
// are compared separately. The other fields matter only at the job's creation, or are limits that may have been raised.
var uncompared = []string{"model", "servers", "workers", "rank_state", "embedding_memory"}

// compiled is the prefix that torch.compile adds to the names of tensors. Comparisons ignore it, so that a script can
// join a job with or without compiling its model.
const compiled = "_orig_mod."

const (
	maxListedTensors = 3
	maxValueLength   = 60 // characters of a value in a message
)

// sameJob returns an error that lists how the existing job (there) differs from the parent's description (here), or
// nil. It compares the tensors, diloco, embeddings, and each field that the user set. The argument named is the
// parent's description as JSON, which holds only the fields that were set.
func sameJob(there, here *job.Spec, named json.RawMessage) error {
	errs := compareTensors(there.Model.Tensors, here.Model.Tensors)
	fields := map[string]json.RawMessage{}
	if err := json.Unmarshal(named, &fields); err != nil {
		return err
	}
	stored, begun := *there, *here
	begun.Timeouts.Step = there.Timeouts.Step // This field is never a difference, and does not make its section one.
	var timeouts map[string]any
	if json.Unmarshal(fields["timeouts"], &timeouts) == nil && len(timeouts) == 1 && timeouts["step"] != nil {
		delete(fields, "timeouts")
	}

	begun.Optimizer.Updates = there.Optimizer.Updates // Only the process that creates the job sets this count.
	if begun.Chunk == 0 {                             // The default depends on the model's size.
		begun.Chunk = there.Chunk
	} else if here.HasTables() { // With tables, chunk is an upper limit that NewRecord may lower.
		begun.Chunk = job.NewRecord(here, nil).Spec.Chunk
	}
	equalDefaults(&stored, &begun)
	if len(errs) > 0 { // The tensors differ. Skip the parameter groups, which would show the same differences again.
		begun.Optimizer.Groups = stored.Optimizer.Groups
	} else if fields["optimizer"] != nil {
		if err := compareGroups(there, here); err != nil {
			errs = append(errs, err)
		}
	}
	stored.Optimizer.Groups, begun.Optimizer.Groups = withoutPatterns(stored.Optimizer.Groups), withoutPatterns(begun.Optimizer.Groups)
	x, y := reflect.ValueOf(stored), reflect.ValueOf(begun)
	for i := range x.NumField() {
		f := x.Type().Field(i)
		name, _, _ := strings.Cut(f.Tag.Get("yaml"), ",")
		if _, ok := fields[name]; !ok && name != "diloco" && name != "embeddings" || slices.Contains(uncompared, name) {
			continue
		}
		a, aerr := json.Marshal(x.Field(i).Interface())
		b, berr := json.Marshal(y.Field(i).Interface())
		if err := errors.Join(aerr, berr); err != nil {
			return err
		}
		errs = append(errs, compare(name, bytes.ReplaceAll(a, []byte(compiled), nil), bytes.ReplaceAll(b, []byte(compiled), nil))...)
	}
	if len(errs) == 0 {
		return nil
	}
	return attach.ErrOther.Errorf("job %q exists, and differs; choose another name or the same settings, or start over with tributary.delete(%[1]q)\n%w",
		there.Name, errors.Join(errs...))
}

// Differences lists how the job now differs from the job was: in their tensors, or else in their fields.
func Differences(was, now *job.Record) (string, error) {
	differences := compareTensors(was.Tensors, now.Tensors)
	if len(differences) == 0 {
		there, errThere := json.Marshal(was.Spec)
		here, errHere := json.Marshal(now.Spec)
		if err := errors.Join(errThere, errHere); err != nil {
			return "", err
		}
		differences = compare("", there, here)
	}
	var texts []string
	for _, d := range differences {
		texts = append(texts, strings.TrimPrefix(d.Error(), "."))
	}
	return strings.Join(texts, ", "), nil
}

// compareTensors returns an error for each of the first maxListedTensors differences, and one that counts the rest.
func compareTensors(there, here []layout.Tensor) (errs []error) {
	differs := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	mine := map[string]layout.Tensor{}
	for _, t := range here {
		mine[strings.ReplaceAll(t.Name, compiled, "")] = t
	}
	for _, t := range there {
		name := strings.ReplaceAll(t.Name, compiled, "")
		if x, ok := mine[name]; !ok {
			differs("tensor %s of shape %v is missing here", t.Name, t.Shape)
		} else if !slices.Equal(x.Shape, t.Shape) {
			differs("tensor %s has shape %v there and %v here", t.Name, t.Shape, x.Shape)
		}
		delete(mine, name)
	}
	for _, t := range here {
		if _, extra := mine[strings.ReplaceAll(t.Name, compiled, "")]; extra {
			differs("tensor %s is not there", t.Name)
		}
	}
	if more := len(errs) - maxListedTensors; more > 0 {
		errs = append(errs[:maxListedTensors], fmt.Errorf("and %d more", more))
	}
	return errs
}

// equalDefaults rewrites a and b so that a field compares equal if one job omits it and the other spells out its
// default. It does not modify the maps and slices that a and b point to, which other specs may share.
func equalDefaults(a, b *job.Spec) {
	a.Ranks, b.Ranks = a.RankCount(), b.RankCount()
	a.Embeddings, b.Embeddings = equalTableDefaults(a.Embeddings, b.Embeddings)
	a.Replicas, b.Replicas = max(1, a.Replicas), max(1, b.Replicas)
	a.Bundle, b.Bundle = max(1, a.Bundle), max(1, b.Bundle)
	a.BundleParts, b.BundleParts = max(1, a.BundleParts), max(1, b.BundleParts)
	if def, ok := aggregate.Lookup(a.Aggregate.Name()); ok && a.Aggregate.Name() == b.Aggregate.Name() {
		a.Aggregate.By, b.Aggregate.By = a.Aggregate.Weighs(), b.Aggregate.Weighs()
		b.Aggregate.Hyper = withEqualValues(&optim.Def{Name: def.Name, Hypers: def.Hypers}, a.Aggregate.Hyper, b.Aggregate.Hyper, nil, nil)
	}
	x, y := &a.Optimizer, &b.Optimizer
	def, ok := optim.Lookup(x.Rule)
	if !ok || x.Rule != y.Rule {
		return
	}
	y.Groups = slices.Clone(y.Groups)
	for i := range min(len(x.Groups), len(y.Groups)) {
		g, h := &x.Groups[i], &y.Groups[i]
		inherits := func(g *job.Group) bool { return g.Rule == "" || g.Rule == x.Rule }
		if inherits(g) && inherits(h) {
			h.Rule, h.Hyper = g.Rule, withEqualValues(&def, g.Hyper, h.Hyper, x.Hyper, y.Hyper)
		} else if own, ok := optim.Lookup(g.Rule); ok && g.Rule == h.Rule {
			h.Hyper = withEqualValues(&own, g.Hyper, h.Hyper, nil, nil)
		}
	}
	y.Hyper = withEqualValues(&def, x.Hyper, y.Hyper, nil, nil)
}

// equalTableDefaults is [equalDefaults] for the embedding tables of two jobs. It returns copies of both maps.
func equalTableDefaults(a, b map[string]job.Embedding) (_, _ map[string]job.Embedding) {
	a, b = maps.Clone(a), maps.Clone(b)
	for name, x := range a {
		y, ok := b[name]
		if !ok {
			continue
		}
		x, y = x.WithDefaults(), y.WithDefaults()
		if def, ok := optim.Lookup(x.Rule); ok && x.Rule == y.Rule {
			y.Hyper = withEqualValues(&def, x.Hyper, y.Hyper, nil, nil)
		}
		a[name], b[name] = x, y
	}
	return a, b
}

// withEqualValues returns a copy of the hyper-parameters b in which each value that is effectively the same in map a is
// written as map a writes it, or omitted. An omitted value comes from baseA or baseB, or else from the rule's default.
func withEqualValues(def *optim.Def, a, b, baseA, baseB map[string]any) map[string]any {
	resolve := func(base, own map[string]any) (optim.Values, error) {
		all := map[string]any{}
		maps.Copy(all, base)
		maps.Copy(all, own)
		return def.Resolve(all)
	}
	x, errA := resolve(baseA, a)
	y, errB := resolve(baseB, b)
	if errA != nil || errB != nil {
		return b
	}
	out := map[string]any{}
	for name := range x {
		from := b
		if reflect.DeepEqual(x[name], y[name]) {
			from = a
		}
		if value, ok := from[name]; ok {
			out[name] = value
		}
	}
	return out
}

// compare returns an error for each innermost field in which two values differ.
func compare(name string, there, here json.RawMessage) (errs []error) {
	if bytes.Equal(there, here) {
		return nil
	}
	var listA, listB []map[string]json.RawMessage
	if json.Unmarshal(there, &listA) == nil && json.Unmarshal(here, &listB) == nil && len(listA) == len(listB) {
		for i := range listA {
			errs = append(errs, compareFields(fmt.Sprintf("%s[%d]", name, i), listA[i], listB[i])...)
		}
		return errs
	}
	var a, b map[string]json.RawMessage
	if json.Unmarshal(there, &a) != nil || json.Unmarshal(here, &b) != nil {
		return []error{fmt.Errorf("%s is %s there and %s here", name, shortValue(there), shortValue(here))}
	}
	return compareFields(name, a, b)
}

func compareFields(name string, a, b map[string]json.RawMessage) (errs []error) {
	all := map[string]json.RawMessage{} // not a clone of a or b, because JSON null decodes to a nil map
	maps.Copy(all, a)
	maps.Copy(all, b)
	for _, k := range slices.Sorted(maps.Keys(all)) {
		errs = append(errs, compare(name+"."+k, a[k], b[k])...)
	}
	return errs
}

func shortValue(x json.RawMessage) string {
	if x == nil {
		return "not given"
	}
	if text := []rune(string(x)); len(text) > maxValueLength {
		return string(text[:maxValueLength]) + "…"
	}
	return string(x)
}
