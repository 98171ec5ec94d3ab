package jobfile

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"tributary/job"
	"tributary/layout"
	"tributary/search"
)

// Field is a field of the job file: `ps fields` prints them, and
// docs/reference/job-fields.md is made of them.
type Field struct {
	Path    string `json:"path"`    // such as optimizer.rule; items of lists as in model.tensors[].name
	Default string `json:"default"` // "none" of empty words and lists
	Range   string `json:"range"`
	Meaning string `json:"meaning"`
}

// Fields are all fields of a job file, in the order in which people read them.
func Fields() []Field {
	defaults := defaults()
	all := slices.Clone(about)
	for i := range all {
		all[i].Default = defaults[all[i].Path]
	}
	return all
}

// shared are sections with the fields of another one, which are described there.
var shared = []string{"federated.local.schedule", "decentralized.partition", "decentralized.local"}

// defaults is what each field holds in a file that does not name it; of the sections
// `federated`, `decentralized` and `search`, once the file has them.
func defaults() map[string]string {
	out := map[string]string{}
	var walk func(v reflect.Value, path string)
	walk = func(v reflect.Value, path string) {
		for i := range v.NumField() {
			tag := fieldName(v.Type().Field(i))
			if tag == "" || tag == "-" || slices.Contains(shared, path+tag) {
				continue
			}
			if x := v.Field(i); x.Kind() != reflect.Struct {
				out[path+tag] = defaultText(x)
			} else if path != "" || tag != "federated" && tag != "decentralized" && tag != "search" {
				walk(x, path+tag+".")
			}
		}
	}
	walk(reflect.ValueOf(job.Default()).Elem(), "")
	walk(reflect.ValueOf(&layout.Tensor{}).Elem(), "model.tensors[].")
	walk(reflect.ValueOf(&job.Group{}).Elem(), "optimizer.groups[].")
	walk(reflect.ValueOf(&DefaultSearch).Elem(), "search.")
	walk(reflect.ValueOf(&search.Over{}).Elem(), "search.over[].")
	walk(reflect.ValueOf(&defaultFederated).Elem(), "federated.")
	walk(reflect.ValueOf(&defaultFederated.Partition).Elem(), "data.partition.")
	walk(reflect.ValueOf(&defaultDecentralized).Elem(), "decentralized.")
	walk(reflect.ValueOf(&defaultDiLoCo).Elem(), "diloco.")
	walk(reflect.ValueOf(&defaultLearners).Elem(), "learners.")
	return out
}

// defaultText is a default as people write it.
func defaultText(v reflect.Value) string {
	if v.IsZero() && (v.Kind() == reflect.Slice || v.Kind() == reflect.String || v.Kind() == reflect.Map) {
		return "none"
	}
	b, err := json.Marshal(v.Interface())
	if err != nil {
		return fmt.Sprint(v.Interface())
	}
	return strings.Trim(string(b), `"`)
}
