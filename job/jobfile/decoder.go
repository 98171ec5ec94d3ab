package jobfile

import (
	"encoding"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"tributary/internal/base/exact"
	"tributary/internal/base/mistake"
	"tributary/job"
)

// decoder reads YAML nodes into Go values by their yaml tags. Unlike the library, it continues after a problem, and
// suggests the nearest name for an unknown key.
type decoder struct {
	problems job.Problems
	skip     bool // skip ignores unknown fields.
	removes  bool // removes lets null remove an entry of a map.
	quiet    bool // quiet omits the hints from problems.
}

func (d *decoder) bad(n *yaml.Node, path, format string, args ...any) {
	d.problems = append(d.problems, job.Problem{Line: n.Line, Path: path, Text: fmt.Sprintf(format, args...), Kind: mistake.Of(args...)})
}

var errNoSuchField = mistake.UnknownField.Wrap(errors.New("no such field"))

// maxProblems limits the number of problems reported. A file with more is probably not a job file.
const maxProblems = 100

func (d *decoder) value(n *yaml.Node, v reflect.Value, path string) {
	if len(d.problems) >= maxProblems {
		return
	}
	if n.Kind == yaml.AliasNode {
		d.bad(n, path, "aliases are not supported")
		return
	}
	if u, ok := v.Addr().Interface().(encoding.TextUnmarshaler); ok {
		if n.Kind != yaml.ScalarNode || n.Tag == "!!null" {
			d.bad(n, path, "want a single value")
		} else if err := u.UnmarshalText([]byte(n.Value)); err != nil {
			d.bad(n, path, "%v", err)
		}
		return
	}
	switch v.Kind() {
	case reflect.Struct:
		d.structure(n, v, path)
	case reflect.Map:
		d.mapping(n, v, path)
	case reflect.Slice:
		d.list(n, v, path)
	case reflect.Interface:
		if n.Kind == yaml.MappingNode {
			d.settings(n, v, path)
		} else if x, ok := d.any(n, path); ok {
			v.Set(reflect.ValueOf(x))
		}
	default:
		d.scalar(n, v, path)
	}
}

func (d *decoder) structure(n *yaml.Node, v reflect.Value, path string) {
	if n.Kind != yaml.MappingNode {
		write := ""
		if !d.quiet {
			write = asSection(n, v.Type(), path)
		}
		d.bad(n, path, "want a list of key: value, got %s%s", describe(n), write)
		return
	}
	fields := map[string]int{}
	for i := range v.NumField() {
		if name := fieldName(v.Type().Field(i)); name != "-" {
			fields[name] = i
		}
	}
	d.pairs(n, path, func(k, x *yaml.Node, sub string) {
		if i, ok := fields[k.Value]; ok {
			d.value(x, v.Field(i), sub)
		} else if d.quiet {
			d.bad(k, sub, "%v", errNoSuchField)
		} else if !d.skip {
			d.bad(k, sub, "%v: %s", errNoSuchField, meant(k.Value, x, strings.TrimSuffix(sub, k.Value), v.Type()))
		}
	})
}

// fieldName returns the YAML name of a struct field, or "-" if it has none.
func fieldName(f reflect.StructField) string {
	name, _, _ := strings.Cut(f.Tag.Get("yaml"), ",")
	return name
}

func (d *decoder) mapping(n *yaml.Node, v reflect.Value, path string) {
	if n.Kind != yaml.MappingNode {
		d.bad(n, path, "want a list of key: value, got %s", describe(n))
		return
	}
	if v.IsNil() {
		v.Set(reflect.MakeMap(v.Type()))
	}
	d.pairs(n, path, func(k, x *yaml.Node, sub string) {
		if d.removes && x.Tag == "!!null" {
			v.SetMapIndex(reflect.ValueOf(k.Value), reflect.Value{})
			return
		}
		e := reflect.New(v.Type().Elem()).Elem()
		if old := v.MapIndex(reflect.ValueOf(k.Value)); old.IsValid() {
			e.Set(old) // Set adds to what is there
		}
		before := len(d.problems)
		d.value(x, e, sub)
		if len(d.problems) == before {
			v.SetMapIndex(reflect.ValueOf(k.Value), e)
		}
	})
	if v.Len() == 0 {
		v.SetZero()
	}
}

// pairs calls f with each key, value and path in the mapping n. It reports keys that are not scalars or that occur
// twice.
func (d *decoder) pairs(n *yaml.Node, path string, f func(k, x *yaml.Node, sub string)) {
	seen := map[string]int{}
	for i := 0; i+1 < len(n.Content) && len(d.problems) < maxProblems; i += 2 {
		k, x := n.Content[i], n.Content[i+1]
		sub := k.Value
		if path != "" {
			sub = path + "." + k.Value
		}
		if first, twice := seen[k.Value]; twice {
			d.bad(k, sub, "occurs twice, first in line %d", first)
			continue
		}
		if k.Kind != yaml.ScalarNode {
			d.bad(k, path, "want a word as key, got %s", describe(k))
			continue
		}
		seen[k.Value] = k.Line
		f(k, x, sub)
	}
}

// namesOneColumn reports whether a list of columns is given as a single name, as in data.words=price.
func namesOneColumn(n *yaml.Node, path string) bool {
	return slices.Contains([]string{"data.words", "data.ignore", "data.numbers", "data.alike"}, path) && n.Kind == yaml.ScalarNode && n.Value != "" && !strings.ContainsAny(n.Value, ", ")
}

func (d *decoder) list(n *yaml.Node, v reflect.Value, path string) {
	if n.Kind == yaml.ScalarNode && n.Tag == "!!null" {
		v.SetZero()
		return
	}
	if namesOneColumn(n, path) {
		n = &yaml.Node{Kind: yaml.SequenceNode, Content: []*yaml.Node{n}}
	}
	if n.Kind != yaml.SequenceNode {
		write := ""
		if !d.quiet {
			write = asList(n, v.Type(), path)
		}
		d.bad(n, path, "want a list, got %s%s", describe(n), write)
		return
	}
	out := reflect.MakeSlice(v.Type(), len(n.Content), len(n.Content))
	for i, x := range n.Content {
		d.value(x, out.Index(i), fmt.Sprintf("%s[%d]", path, i))
	}
	if len(n.Content) == 0 {
		out = reflect.Zero(v.Type()) // as if it were absent, so that it reads back equal
	}
	v.Set(out)
}

// settings decodes the mapping n of nested hyper-parameters and merges it over those in v. It copies the map in v
// first, because it may be shared.
func (d *decoder) settings(n *yaml.Node, v reflect.Value, path string) {
	if strings.Count(path, ".") > maxNested {
		d.bad(n, path, "nested too deep")
		return
	}
	old, ok := v.Interface().(map[string]any)
	if !ok && !v.IsNil() {
		d.bad(n, path, "want a number, true or false, or a list of numbers, got %s", describe(n))
		return
	}
	m := maps.Clone(old)
	before := len(d.problems)
	d.mapping(n, reflect.ValueOf(&m).Elem(), path)
	if m == nil {
		m = map[string]any{} // no null in JSON
	}
	if len(d.problems) == before {
		v.Set(reflect.ValueOf(m))
	}
}

// maxNested limits the depth of the path at which nested hyper-parameters may occur.
const maxNested = 8

// mayBeMatrix reports whether the hyper-parameter at path may be a list of lists: one inside
// another, such as an array of weights.
func mayBeMatrix(path string) bool {
	_, hyper, _ := strings.Cut(path, ".hyper.")
	return strings.Contains(hyper, ".") && !strings.HasSuffix(path, "]")
}

// any decodes a number, a boolean, a string or a list of these, and reports whether n was one.
func (d *decoder) any(n *yaml.Node, path string) (any, bool) {
	switch {
	case n.Kind == yaml.SequenceNode:
		list := make([]any, 0, len(n.Content))
		for i, x := range n.Content {
			sub := fmt.Sprintf("%s[%d]", path, i)
			if x.Kind != yaml.ScalarNode && !(x.Kind == yaml.SequenceNode && mayBeMatrix(path)) {
				d.bad(x, sub, "want a single value, got %s", describe(x))
				return nil, false
			}
			e, ok := d.any(x, sub)
			if !ok {
				return nil, false
			}
			list = append(list, e)
		}
		return list, true
	case n.Kind == yaml.ScalarNode && (n.Tag == "!!int" || n.Tag == "!!float"):
		// One kind of number, so that JSON and YAML read alike. Only the user's own code can tell 1 from 1.0.
		var f float64
		if n.Tag == "!!int" && within(path, "federated.config") && !strings.ContainsAny(n.Value, "ox") {
			return exact.Number(n.Value, false), true
		}
		if err := n.Decode(&f); err == nil && within(path, "federated.config") {
			return exact.Number(strconv.FormatFloat(f, 'f', -1, 64), n.Tag == "!!float"), true
		} else if err == nil {
			return f, true
		}
	case n.Kind == yaml.ScalarNode && n.Tag == "!!bool":
		var b bool
		if err := n.Decode(&b); err == nil {
			return b, true
		}
	case n.Kind == yaml.ScalarNode && n.Tag == "!!str":
		return n.Value, true
	}
	d.bad(n, path, "want a number, true or false, or a list of numbers, got %s", describe(n))
	return nil, false
}

func (d *decoder) scalar(n *yaml.Node, v reflect.Value, path string) {
	if v.Kind() == reflect.Pointer { // a field for which zero differs from its absence
		v.Set(reflect.New(v.Type().Elem()))
		v = v.Elem()
	}
	want, ok := "", false
	switch v.Kind() {
	case reflect.String:
		// A word is taken as it is written: `on_bad: null`, a job called 2024 and a column called true are all text.
		if n.Kind == yaml.ScalarNode && (n.Value == "null" || slices.Contains([]string{"!!int", "!!float", "!!bool", "!!timestamp"}, n.Tag)) {
			v.SetString(n.Value)
			return
		}
		want, ok = "a word", n.Tag == "!!str"
	case reflect.Bool:
		want, ok = "true or false", n.Tag == "!!bool"
	case reflect.Int:
		want, ok = "a whole number", n.Tag == "!!int"
	case reflect.Uint64:
		want, ok = "a whole number, 0 or more", n.Tag == "!!int"
	case reflect.Float64:
		want, ok = "a number", n.Tag == "!!int" || n.Tag == "!!float"
	default:
		panic("job: no way to read a field of kind " + v.Kind().String())
	}
	if n.Kind != yaml.ScalarNode || !ok || n.Decode(v.Addr().Interface()) != nil {
		text, write := "", ""
		if n.Kind == yaml.ScalarNode && n.Tag == "!!str" && strings.Contains(want, "number") {
			text = "the text "
			if v.Kind() == reflect.Float64 {
				write = asNumber(n.Value)
			}
		}
		d.bad(n, path, "want %s, got %s%s%s", want, text, describe(n), write)
	}
}

// describe returns a short description of the YAML node n for an error message.
func describe(n *yaml.Node) string {
	switch n.Kind {
	case yaml.MappingNode:
		return "a list of key: value"
	case yaml.SequenceNode:
		return "a list"
	}
	if n.Tag == "!!null" {
		return "nothing"
	}
	return strconv.Quote(n.Value[:min(len(n.Value), 40)])
}
