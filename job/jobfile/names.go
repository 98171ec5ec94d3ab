package jobfile

import (
	"reflect"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"tributary/job"
)

// olderNames maps the names that older versions of Flower used for federated settings to the current field names.
var olderNames = map[string]string{
	"num_rounds": "rounds", "fraction_fit": "fraction_train", "min_fit_clients": "min_train_nodes",
	"min_evaluate_clients": "min_evaluate_nodes", "min_available_clients": "min_available_nodes",
}

// rename replaces older field names in the document with the current ones. It reports a problem if a file has both
// names.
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

// FieldFor returns the job field that a user probably means by a flag such as --steps or --batch-size, or "" if there
// is none.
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
