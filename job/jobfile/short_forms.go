package jobfile

import (
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"tributary/job"
)

// normalize rewrites older names and short forms in a file or an assignment as the fields that they stand for.
func (d *decoder) normalize(root *yaml.Node) {
	splitKeys(root, 0)
	d.rename(root)
	pull := job.EncodingName(valueAt(root, "encoding")).ImpliedPull()
	expandWord(root, "encoding", "push", implied("pull", "!!str", string(pull)), implied("keep", "!!int", "0"))
	expandWord(root, "objective", "rule")
	expandWord(root, "estimate", "rule")
	expandWord(root, "world", "name")
	expandWord(nodeAt(root, "optimizer"), "clip", "norm") // as max_grad_norm elsewhere
	if word := valueAt(root, "data"); strings.ContainsAny(word, `./\`) {
		expandWord(root, "data", "path", implied("name", "!!str", formatOf(word)))
	} else {
		expandWord(root, "data", "name")
	}
	expandList(nodeAt(root, "learners", "speed")) // One number applies to all learners.
	expandList(nodeAt(root, "learners", "uplink"))
	d.normalizeRoster(root)
}

// expandList rewrites a single value as a list of that value. n may be nil.
func expandList(n *yaml.Node) {
	if n != nil && n.Kind == yaml.ScalarNode {
		one := *n
		*n = yaml.Node{Kind: yaml.SequenceNode, Line: n.Line, Content: []*yaml.Node{&one}}
	}
}

// impliedColumn marks a value that a short form implies, and that the user did not type.
const impliedColumn = -1

func isImplied(n *yaml.Node) bool { return n.Column == impliedColumn }

// implied returns the key and the value of a field that a short form implies.
func implied(field, tag, value string) []*yaml.Node {
	return []*yaml.Node{keyNode(field, 0), {Kind: yaml.ScalarNode, Tag: tag, Value: value, Column: impliedColumn}}
}

func keyNode(name string, line int) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: name, Line: line}
}

// nest returns a mapping that has the value under the keys.
func nest(keys []string, value *yaml.Node) *yaml.Node {
	for _, key := range slices.Backward(keys) {
		value = &yaml.Node{Kind: yaml.MappingNode, Tag: "!!map", Line: value.Line, Content: []*yaml.Node{keyNode(key, value.Line), value}}
	}
	return value
}

// expandWord rewrites a short form: if the section in parent is a single value, it becomes a mapping with that value as
// field, plus the implied fields in others.
func expandWord(parent *yaml.Node, section, field string, others ...[]*yaml.Node) {
	n := nodeAt(parent, section)
	if n == nil || n.Kind != yaml.ScalarNode || n.Tag == "!!null" {
		return
	}
	word := *n
	*n = *nest([]string{field}, &word)
	for _, x := range slices.Concat(others...) {
		x.Line = word.Line
		n.Content = append(n.Content, x)
	}
}

// splitKeys rewrites keys such as optimizer.hyper.lr, which is how messages and assignments name fields, as nested mappings.
func splitKeys(n *yaml.Node, depth int) {
	if n == nil || depth > maxKeys {
		return
	}
	if n.Kind != yaml.MappingNode {
		for _, item := range n.Content {
			splitKeys(item, depth+1)
		}
		return
	}
	var plain, dotted []*yaml.Node
	for i := 0; i+1 < len(n.Content); i += 2 {
		k, value := n.Content[i], n.Content[i+1]
		if depth == 0 && k.Value == "embeddings" { // The names of tables may contain dots.
			for _, table := range value.Content {
				splitKeys(table, depth+2)
			}
		} else if !slices.ContainsFunc(strings.Split(k.Value, "."), func(key string) bool { return key == "hyper" || key == "columns" || key == "config" }) {
			splitKeys(value, depth+1) // the keys inside those are not fields
		}
		if keys := strings.Split(k.Value, "."); len(keys) > 1 && len(keys) <= maxKeys && len(dotted) < 2*maxDotted && !slices.Contains(keys, "") {
			dotted = append(dotted, k, value)
		} else {
			plain = append(plain, k, value)
		}
	}
	n.Content = plain
	for i := 0; i < len(dotted); i += 2 {
		keys, into := strings.Split(dotted[i].Value, "."), n
		for len(keys) > 1 {
			next := nodeAt(into, keys[0])
			if next == nil || next.Kind != yaml.MappingNode {
				break
			}
			keys, into = keys[1:], next
		}
		into.Content = append(into.Content, nest(keys, dotted[i+1]).Content...)
	}
}

// maxDotted bounds the keys with dots in one mapping. It is more than a job has fields.
const maxDotted = 500

// formatOf returns the value of data.name that a file's extension suggests.
func formatOf(file string) string {
	switch path.Ext(strings.TrimSuffix(strings.ToLower(file), ".gz")) {
	case ".libsvm", ".svm", ".svmlight":
		return "libsvm"
	}
	return "csv"
}

// expandData sets data.name for a path that comes without one, unless the job's data are read from a path already.
func expandData(s *job.Spec, root *yaml.Node) {
	file := valueAt(root, "data", "path")
	if file != "" && s.Data.Path == "" && s.Data.Name == job.Default().Data.Name {
		s.Data.Name = formatOf(file)
	}
}
