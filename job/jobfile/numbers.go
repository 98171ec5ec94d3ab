package jobfile

import (
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"
)

// core lists the unquoted scalars that are not strings in YAML 1.2 (section 10.3.2, the core schema). The library
// partly follows YAML 1.1, where 064 is 52, 1_000 is a number and 2026-01-02 is a date.
var core = []struct {
	tag  string
	word *regexp.Regexp
}{
	{"!!null", regexp.MustCompile(`^(null|Null|NULL|~|)$`)},
	{"!!bool", regexp.MustCompile(`^(true|True|TRUE|false|False|FALSE)$`)},
	{"!!int", regexp.MustCompile(`^([-+]?[0-9]+|0o[0-7]+|0x[0-9a-fA-F]+)$`)},
	{"!!float", regexp.MustCompile(`^([-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?|[-+]?\.(inf|Inf|INF)|\.(nan|NaN|NAN))$`)},
}

const quoted = yaml.TaggedStyle | yaml.DoubleQuotedStyle | yaml.SingleQuotedStyle | yaml.LiteralStyle | yaml.FoldedStyle

// resolve gives every unquoted scalar below n its YAML 1.2 tag, and rewrites decimal numbers so that the library reads
// them as YAML 1.2 does.
func resolve(n *yaml.Node) {
	for _, x := range n.Content {
		resolve(x)
	}
	if n.Kind != yaml.ScalarNode || n.Style&quoted != 0 {
		return
	}
	n.Tag = "!!str"
	for _, c := range core {
		if c.word.MatchString(n.Value) {
			n.Tag = c.tag
			break
		}
	}
	if n.Tag == "!!int" && !strings.ContainsAny(n.Value, "ox") {
		digits := strings.TrimLeft(n.Value, "+-")
		sign := strings.TrimPrefix(n.Value[:len(n.Value)-len(digits)], "+")
		if digits = strings.TrimLeft(digits, "0"); digits == "" {
			sign, digits = "", "0"
		}
		n.Value = sign + digits
	}
}
