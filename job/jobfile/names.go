package jobfile

import (
	"cmp"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"tributary/job"
	"tributary/optim"
)

// olderNames are those that Flower had for fields of federated jobs before it spoke of
// nodes.
var olderNames = map[string]string{
	"num_rounds": "rounds", "fraction_fit": "fraction_train", "min_fit_clients": "min_train_nodes",
	"min_evaluate_clients": "min_evaluate_nodes", "min_available_clients": "min_available_nodes",
}

// rename gives fields with an older name their present one. Both at once are a mistake.
func (d *decoder) rename(root *yaml.Node) {
	section := nodeAt(root, "federated")
	if section == nil || section.Kind != yaml.MappingNode {
		return
	}
	has := func(name string) bool {
		for i := 0; i < len(section.Content); i += 2 {
			if section.Content[i].Value == name {
				return true
			}
		}
		return false
	}
	for i := 0; i+1 < len(section.Content); {
		key := section.Content[i]
		now := olderNames[key.Value]
		if now != "" && has(now) {
			d.bad(key, "federated."+key.Value, "is an older name of %s, which is there too: want one of them", now)
			section.Content = slices.Delete(section.Content, i, i+2)
			continue
		}
		if now != "" {
			key.Value = now
		}
		i += 2
	}
}

// elsewhere is where a field is that users of PyTorch or Flower look for in another place or
// know by another name.
var elsewhere = map[string]string{
	"lr": "optimizer.hyper.lr", "learning_rate": "optimizer.hyper.lr", "momentum": "optimizer.hyper.momentum",
	"weight_decay": "optimizer.hyper.weight_decay", "betas": "optimizer.hyper.betas", "eps": "optimizer.hyper.eps", "epochs": "steps",
	"num_clients": "federated.clients", "num_partitions": "federated.clients", "num_supernodes": "federated.clients",
	"local_epochs": "federated.local.epochs", "eta_l": "federated.local.lr", "proximal_mu": "federated.local.mu",
	"eta": "optimizer.hyper.lr", "server_learning_rate": "optimizer.hyper.lr", "server_momentum": "optimizer.hyper.momentum",
	"beta_1": "optimizer.hyper.betas", "beta_2": "optimizer.hyper.betas", "initial_parameters": "model.init",
	"q_param": "aggregate.hyper.q", "qffl_learning_rate": "aggregate.hyper.lr",
}

// meant says which field an unknown one of a section was meant to be: one of a section
// within this one, one elsewhere, or one here that is spelled alike.
func meant(name, path string, section reflect.Type, here []string) string {
	now := cmp.Or(olderNames[name], name)
	for i := range section.NumField() {
		inner := section.Field(i)
		if inner.Type.Kind() != reflect.Struct || path == "" && elsewhere[name] != "" { // lr is not learners.lr
			continue
		}
		for j := range inner.Type.NumField() {
			if fieldName(inner.Type.Field(j)) == now {
				return fmt.Sprintf("did you mean %s%s.%s?", path, fieldName(inner), now)
			}
		}
	}
	if there := elsewhere[name]; there != "" {
		if hyper, ok := strings.CutPrefix(there, "optimizer."); ok && slices.Contains(here, "hyper") { // this section has its own
			there = path + hyper
		}
		return fmt.Sprintf("did you mean %s?", there)
	}
	return optim.Suggest(name, here)
}

// FieldFor returns the field of a job file that people mean by a flag such as --steps or
// --batch-size, "" if there is none.
func FieldFor(flag string) string {
	name := strings.ReplaceAll(flag, "-", "_")
	t := reflect.TypeFor[job.Spec]()
	for i := range t.NumField() {
		if field := fieldName(t.Field(i)); field == name || field+"_size" == name {
			return field
		}
	}
	return elsewhere[name]
}

// asNumber says how a spreadsheet's way to write a number is written here, for the end of
// an error message; "" if the text is none.
func asNumber(text string) string {
	digits, percent := strings.CutSuffix(strings.TrimSpace(text), "%")
	f, err := strconv.ParseFloat(strings.TrimSpace(strings.Replace(digits, ",", ".", 1)), 64)
	if err != nil || math.IsNaN(f) || math.IsInf(f, 0) {
		return ""
	}
	if percent {
		f /= 100
	}
	return ": write " + strconv.FormatFloat(f, 'g', 12, 64)
}
