package jobfile

import (
	"cmp"
	"fmt"
	"math"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"tributary/internal/base/mistake"
	"tributary/job"
	"tributary/optim"
)

// This file makes the hints at the end of error messages. A text that a hint derives from the user's value is tried first, and is not proposed if
// it would be refused in turn.

// accepts reports whether the field at path takes the value, in a job where that field has a meaning.
func accepts(path string, t reflect.Type, value *yaml.Node) bool {
	d := &decoder{quiet: true}
	if strings.Contains(path, "[") { // an item of a list cannot be assigned
		d.value(value, reflect.New(t).Elem(), path)
		return len(d.problems) == 0
	}
	if value.Kind == yaml.ScalarNode { // a short form is rewritten in place
		value = new(*value)
	}
	s, keys := job.Default(), strings.Split(path, ".")
	if assign(s, keys, nest(keys, value), d) != nil {
		return false
	}
	return t.Kind() != reflect.String || !slices.ContainsFunc(problemsOf(s), func(p job.Problem) bool {
		return p.Path == path && (p.Kind == mistake.UnknownName || p.Kind == mistake.UnknownChoice)
	})
}

// plainWord matches text that needs no quotes in YAML, also inside brackets.
var plainWord = regexp.MustCompile(`^[\pL\pN_./+-][\pL\pN_./+ -]*$`)

// maxProposed bounds the user's text in a proposal. Longer text gets no proposal, since a shortened one would be wrong.
const maxProposed = 200

// asWritten returns the scalar n as it would be written inside YAML brackets, with quotes if it needs them.
func asWritten(n *yaml.Node) string {
	if read, err := parseNode([]byte(n.Value)); n.Tag != "!!str" || plainWord.MatchString(n.Value) && err == nil && read != nil && read.Tag == "!!str" {
		return n.Value
	}
	return strconv.Quote(n.Value)
}

// asSection returns the hint for a file that has the single value n where the section at path belongs.
func asSection(n *yaml.Node, t reflect.Type, path string) string {
	if path == "" || n.Kind != yaml.ScalarNode {
		return ""
	}
	names := fieldNames(t)
	first := t.Field(0)
	_, text := reflect.New(first.Type).Interface().(interface{ UnmarshalText([]byte) error })
	// No field of these sections is the main one.
	unclear := slices.Contains([]string{"timeouts", "closing", "search"}, path) || strings.HasSuffix(path, ".local") || strings.HasSuffix(path, "]")
	if !unclear && !text && len(n.Value) <= maxProposed && accepts(path+"."+names[0], first.Type, n) {
		return fmt.Sprintf(": write {%s: %s}", names[0], asWritten(n))
	}
	return ": its fields are " + strings.Join(names, ", ")
}

// asList returns the hint for a file that has a single value, such as 64, "64, 64" or (64, 64), where a list belongs.
func asList(n *yaml.Node, t reflect.Type, path string) string {
	if n.Kind != yaml.ScalarNode || len(n.Value) > maxProposed {
		return ""
	}
	words := t.Elem().Kind() == reflect.String
	text := n.Value
	if !words {
		text = strings.Trim(text, "()[]")
	}
	var items []string
	for _, item := range strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == ' ' && t.Elem().Kind() == reflect.Int }) {
		if item = strings.TrimSpace(item); words {
			item = asWritten(keyNode(item, 0))
		}
		items = append(items, item)
	}
	list := "[" + strings.Join(items, ", ") + "]"
	if read, err := parseNode([]byte(list)); err != nil || len(items) == 0 || !accepts(path, t, read) {
		return ""
	}
	return ": write " + list
}

// thousands matches a number whose comma may be a decimal comma or may separate thousands.
var thousands = regexp.MustCompile(`^[-+]?[1-9][0-9]{0,2},[0-9]{3}$`)

// asNumber returns the hint for a number in a spreadsheet's notation, such as one with a decimal comma. It returns ""
// for other text.
func asNumber(text string) string {
	digits, percent := strings.CutSuffix(strings.TrimSpace(text), "%")
	digits = strings.TrimSpace(digits)
	f, err := strconv.ParseFloat(strings.Replace(digits, ",", ".", 1), 64)
	if err != nil || math.IsNaN(f) || math.IsInf(f, 0) {
		return ""
	}
	if thousands.MatchString(digits) {
		return ": want a point before decimals, and nothing between thousands"
	}
	if percent {
		f /= 100
	}
	return ": write " + strconv.FormatFloat(f, 'g', 12, 64)
}

// elsewhere maps names that users of PyTorch, Transformers or Flower try to the fields that they mean.
var elsewhere = map[string]string{
	"lr": "optimizer.hyper.lr", "learning_rate": "optimizer.hyper.lr", "max_lr": "optimizer.hyper.lr", "momentum": "optimizer.hyper.momentum",
	"weight_decay": "optimizer.hyper.weight_decay", "betas": "optimizer.hyper.betas", "eps": "optimizer.hyper.eps",
	"max_grad_norm": "optimizer.clip.norm", "grad_clip": "optimizer.clip.norm", "clip_norm": "optimizer.clip.norm", "clip_grad_norm": "optimizer.clip.norm",
	"clip_value": "optimizer.clip.value", "clip_grad_value": "optimizer.clip.value", "max_steps": "steps",
	"warmup": "optimizer.schedule.warmup", "warmup_steps": "optimizer.schedule.warmup",
	"num_clients": "federated.clients", "num_partitions": "federated.clients", "num_supernodes": "federated.clients",
	"local_epochs": "federated.local.epochs", "eta_l": "federated.local.lr", "proximal_mu": "federated.local.mu",
	"eta": "optimizer.hyper.lr", "server_learning_rate": "optimizer.hyper.lr", "server_momentum": "optimizer.hyper.momentum",
	"initial_parameters": "model.init", "q_param": "aggregate.hyper.q", "qffl_learning_rate": "aggregate.hyper.lr",
}

// converted maps settings of other libraries to explanations, where the nearest field would give their value another
// meaning.
var converted = map[string]string{
	"epochs": countsSteps, "num_epochs": countsSteps, "num_train_epochs": countsSteps, "beta_1": hasBetas, "beta_2": hasBetas,
	"warmup_ratio": "optimizer.schedule.warmup counts updates: multiply the ratio by steps",
	"max":          "the highest rate of a schedule is optimizer.hyper.lr",
}

const (
	countsSteps = "a job counts updates: steps is epochs × training examples / (batch × ranks); clients have federated.local.epochs"
	hasBetas    = "optimizer.hyper.betas is a list of both numbers"
)

// mainNames are the names that users try for the field that selects a section's variant.
var mainNames = []string{"name", "kind", "rule", "type"}

// meant returns a hint about the field that the user probably meant by the unknown name: one in a subsection, one in
// another section, or one with a similar name. path is the section's path, ending in a dot unless it is empty.
func meant(name string, value *yaml.Node, path string, section reflect.Type) string {
	here, now := fieldNames(section), cmp.Or(olderNames[name], name)
	var found []string
	if main := here[0]; path != "" && slices.Contains(mainNames, name) && slices.Contains(mainNames, main) &&
		accepts(path+main, section.Field(0).Type, value) {
		return fmt.Sprintf("did you mean %s%s?", path, main)
	}
	for inner := range section.Fields() {
		if inner.Type.Kind() != reflect.Struct || path == "" && (elsewhere[name] != "" || converted[name] != "") { // lr is not learners.lr
			continue
		}
		for f := range inner.Type.Fields() {
			if there := path + fieldName(inner) + "." + now; fieldName(f) == now && accepts(there, f.Type, value) {
				found = append(found, there)
			}
		}
	}
	if olderNames[name] != "" { // Flower's names are for federated jobs, whose section comes first
		found = found[:min(len(found), 1)]
	}
	if len(found) > 0 {
		return fmt.Sprintf("did you mean %s?", strings.Join(found, " or "))
	}
	if there := elsewhere[name]; there != "" {
		if hyper, ok := strings.CutPrefix(there, "optimizer.hyper."); ok && slices.Contains(here, "hyper") && within(path, "optimizer") {
			there = path + "hyper." + hyper // a group has its own
		}
		return fmt.Sprintf("did you mean %s?", there)
	}
	if text := converted[name]; text != "" && (name != "max" || strings.Contains(path, "schedule")) {
		return text
	}
	return optim.Suggest(name, here)
}

// fieldNames returns the YAML names of the fields of a section.
func fieldNames(section reflect.Type) (names []string) {
	for f := range section.Fields() {
		if name := fieldName(f); name != "-" {
			names = append(names, name)
		}
	}
	return names
}
