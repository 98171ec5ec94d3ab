package jobfile

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"tributary/job"
)

var (
	writeHint = regexp.MustCompile(`^line \d+: ([^ ]+): want .*: write (.*)$`)
	fieldHint = regexp.MustCompile(`did you mean ([a-z_0-9.\[\]]+)( or [a-z_0-9. ]+)?\?$`)
	wordHint  = regexp.MustCompile(`did you mean "(.*)"\?$`)
)

// Following a hint gives the job that the user meant. Each file has its mistake between « and ».
func TestHintsLeadToWhatWasMeant(t *testing.T) {
	for file, meant := range map[string]string{
		"model: «mlp»":                                 "model: {kind: mlp}",
		"optimizer: «sgd»":                             "optimizer: {rule: sgd}",
		"optimizer: {schedule: «cosine»}":              "optimizer: {schedule: {kind: cosine}}",
		"optimizer: {shadow: «0.02»}":                  "optimizer: {shadow: {rate: 0.02}}",
		"aggregate: «median»":                          "aggregate: {rule: median}",
		"checkpoint: «50»":                             "checkpoint: {every: 50}",
		"eval: «50»":                                   "eval: {every: 50}",
		"federated: «20»":                              "federated: {clients: 20}",
		"federated: {partition: «dirichlet»}":          "federated: {partition: {kind: dirichlet}}",
		"decentralized: «dsgd_annealed»":               "decentralized: {rule: dsgd_annealed}",
		"{learners: {}, diloco: «50»}":                 "{learners: {}, diloco: {every: 50}}",
		"learners: «8»":                                "learners: {count: 8}",
		"model: {kind: mlp, hidden: «64»}":             "model: {kind: mlp, hidden: [64]}",
		"model: {kind: mlp, hidden: «64 32»}":          "model: {kind: mlp, hidden: [64, 32]}",
		"model:\n kind: mlp\n hidden: «(64, 32)»":      "model: {kind: mlp, hidden: [64, 32]}",
		"optimizer: {no_decay: «'*.bias'»}":            "optimizer: {no_decay: ['*.bias']}",
		"data: {path: x.csv, ignore: «'id, 2024'»}":    "data: {path: x.csv, ignore: [id, '2024']}",
		"data: {label_noise: «10 %»}":                  "data: {label_noise: 0.1}",
		"data: {label_noise: «'0,125'»}":               "data: {label_noise: 0.125}",
		"«learning_rate»: 0.5":                         "optimizer: {hyper: {lr: 0.5}}",
		"«max_grad_norm»: 1":                           "optimizer: {clip: {norm: 1}}",
		"«clip»: 1":                                    "optimizer: {clip: {norm: 1}}",
		"«clip_value»: 1":                              "optimizer: {clip: {value: 1}}",
		"«warmup_steps»: 9":                            "optimizer: {schedule: {warmup: 9}}",
		"«rule»: lion":                                 "optimizer: {rule: lion}",
		"«num_rounds»: 9":                              "federated: {rounds: 9}",
		"«batch_size»: 9":                              "batch: 9",
		"optimizer: {«kind»: adam}":                    "optimizer: {rule: adam}",
		"optimizer: {«kind»: cosine}":                  "optimizer: {schedule: {kind: cosine}}",
		"optimizer: {«lr»: 0.5}":                       "optimizer: {hyper: {lr: 0.5}}",
		"model: {«type»: mlp}":                         "model: {kind: mlp}",
		"optimizer: {rule: «adma»}":                    "optimizer: {rule: adam}",
		"optimizer: {hyper: {«weightdecay»: 0.5}}":     "optimizer: {hyper: {weight_decay: 0.5}}",
		"optimizer: {rule: «ｌｉｏｎ»}":                    "optimizer: {rule: lion}",
		"optimizer: {groups: [{match: [w], «lr»: 2}]}": "optimizer: {groups: [{match: [w], hyper: {lr: 2}}]}",
		"on_loss: «shrinc»":                            "on_loss: shrink",
	} {
		before, rest, _ := strings.Cut(file, "«")
		mistake, after, _ := strings.Cut(rest, "»")
		_, err := Parse([]byte(before + mistake + after))
		var ps job.Problems
		if ps, _ = err.(job.Problems); len(ps) != 1 {
			t.Errorf("%s: %v, want one problem", file, err)
			continue
		}
		text := ""
		if m := writeHint.FindStringSubmatch(err.Error()); m != nil {
			text = m[2]
		} else if m := fieldHint.FindStringSubmatch(err.Error()); m != nil {
			text = strings.TrimPrefix(m[1], strings.TrimSuffix(ps[0].Path, mistake))
		} else if m := wordHint.FindStringSubmatch(err.Error()); m != nil {
			text = m[1]
		}
		got, refused := Parse([]byte(before + text + after))
		if want, _ := combined(t, meant); refused != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %v\nleads to %+v, %v\nwant %s", file, err, got, refused, meant)
		}
	}
}

// No hint proposes a text that is refused in turn, whatever single value stands in place of whatever field or section.
func TestEveryProposedTextIsAccepted(t *testing.T) {
	var paths []string
	for path := range defaults() {
		for i := range path + "." {
			if (i == len(path) || path[i] == '.') && !strings.Contains(path[:i], "[") && !slices.Contains(paths, path[:i]) {
				paths = append(paths, path[:i])
			}
		}
	}
	followed := 0
	for _, path := range paths {
		for _, value := range []string{"5", "0.5", "mlp", "model.safetensors", "'*.bias'", "'3, 4'", "'0,5'", "5s", "true", strings.Repeat("long", 20)} {
			_, err := Parse([]byte(path + ": " + value))
			for line := range strings.SplitSeq(fmt.Sprint(err), "\n") {
				m := writeHint.FindStringSubmatch(line)
				if m == nil {
					continue
				}
				followed++
				s := job.Default()
				if err := Apply(s, path+"="+m[2]); err != nil {
					t.Errorf("%s\nleads to %v", line, err)
				}
				for _, p := range problemsOf(s) {
					if within(p.Path, path) && (strings.Contains(p.Text, "is none of") || strings.HasPrefix(p.Text, "unknown")) &&
						!strings.HasPrefix(m[2], "[") {
						t.Errorf("%s\nleads to %v", line, p)
					}
				}
				if strings.Contains(value, "long") && !strings.Contains(m[2], value) {
					t.Errorf("%s\nproposes a part of the value", line)
				}
			}
		}
	}
	if followed < 100 {
		t.Errorf("only %d hints were followed", followed)
	}
	for name, there := range elsewhere {
		value := map[string]string{"betas": "[0.8, 0.9]", "initial_parameters": "x"}[name]
		if value == "" {
			value = "2"
		}
		if err := Apply(job.Default(), there+"="+value); err != nil {
			t.Errorf("%s leads to %s: %v", name, there, err)
		}
	}
}

// Where no text would mean the same, a message proposes none.
func TestNoMisleadingHints(t *testing.T) {
	for file, want := range map[string]string{
		"epochs: 10":                      "steps is epochs × training examples",
		"beta_1: 0.8":                     "is a list of both numbers",
		"timeouts: 5":                     "its fields are worker, start",
		"model: model.safetensors":        "its fields are kind, hidden",
		"distill: {weight: '1,000'}":      "nothing between thousands",
		"optimizer: {no_decay: [*.bias]}": `in quotes, as in "*.bias"`,
	} {
		if _, err := Parse([]byte(file)); !strings.Contains(fmt.Sprint(err), want) || strings.Contains(err.Error(), "write") {
			t.Errorf("%s: %v, want %s", file, err, want)
		}
	}
}
