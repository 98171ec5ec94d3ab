package trials

import (
	"fmt"
	"strings"
	"testing"

	"tributary/internal/builtin/search"
)

// read returns the result of a trial with the given output. goal is "" if the user named none.
func read(version int, goal, output string) result {
	c := &search.Config{Minimise: goal, Version: version}
	if goal == "" {
		c.Minimise, c.Defaults = "loss", []string{search.GoalField}
	}
	s := newScores(c)
	for i := 0; i < len(output); i += 7 {
		s.Write([]byte(output[i:min(i+7, len(output))]))
	}
	return s.result(0)
}

func TestScores(t *testing.T) {
	for text, want := range map[string]float64{
		"loss=3\nloss: 0.25":                               0.25,
		"epoch 1 loss 2.5e-1, val_loss 9\n":                0.25,
		"{'loss': '0.25', 'train/loss': 7}\r 5%|#":         0.25,
		"Loss = tensor(-0.25)\n":                           -0.25,
		"tributary.report: loss=1 score=4\n":               1,
		"loss=1\ntributary.report: score=4\n":              4,
		"tributary.report: val_loss=1 score=4\n":           4,
		"score: 4\n":                                       4,
		"loss: 2\nF1 score: 4\n":                           2,
		"loss: 2\nFinal loss: 1\nval_loss=3":               1,
		"INFO:root:loss=0.5 val_loss=4":                    0.5,
		"50%| tributary.report: loss=0.25\nloss=9\n":       0.25,
		strings.Repeat("x", 3*maxLine) + "\nloss=.5\nloss": 0.5,
	} {
		for version := range search.StrictVersion + 1 {
			if got := read(version, "", text); got.Fault != search.Fine || got.Measured["loss"] != want {
				t.Errorf("version %d: %.60q gives %+v, want %v", version, text, got, want)
			}
		}
	}
}

// These are the forms in which Keras, Lightning with and without rich, and transformers print their results.
const (
	keras = "\x1b[1m1/2\x1b[0m \x1b[32m━━\x1b[0m \x1b[1m0s\x1b[0m 9ms/step - accuracy: 0.1 - loss: 2.0\b\b\b\b" +
		"\x1b[1m2/2\x1b[0m \x1b[32m━━━━\x1b[0m 12ms/step - accuracy: 0.9127 - loss: 0.3066 - val_accuracy: 0.9558 - val_loss: 0.1485\n"
	lightningRich  = "┃  Test metric  ┃  DataLoader 0  ┃\n│\x1b[36m \x1b[0m  test_acc  │  0.75  │\n│  test_loss  │\x1b[35m  0.25  \x1b[0m│\n└───┴───┘\n"
	lightningPlain = "Epoch 0: 100%|██| 2/2 [00:00<00:00, 90.1it/s, train_loss=0.5]\n  Test metric    DataLoader 0\n────\n  test_acc    0.75\n  test_loss    0.25\n────\n"
	transformers   = "{'loss': '0.7', 'epoch': '1'}\n{'train_runtime': 3.1, 'train_loss': 0.9}\n***** eval metrics *****\n  eval_accuracy =   0.5\n  eval_loss     =  0.25\n"
)

func TestReadsTheNumberThatIsMeant(t *testing.T) {
	for _, c := range []struct{ goal, output, want string }{
		{"", "step 1 loss: 2.303\n\x1b[32mloss: 0.32\x1b[0m\n", `read loss 0.32 from the line "loss: 0.32"; lower is better`},
		{"", "loss: \x1b[1;31m−0.5\x1b(B\x1b[m", "read loss -0.5 "},
		{"", "loss: 1,320.25", "read loss 1320.25 "},
		{"", "loss: 12,345,678, step 3", "read loss 1.2345678e+07 "},
		{"", "score: 0.9", "start again with --maximise score"},
		{"", "val loss: 0.6\ntrain loss: 0.5", "the output also has val_loss;"},
		{"", keras, "the output also has val_loss;"},
		{"", keras, "read loss 0.3066 "},
		{"", lightningRich, "read test_loss 0.25 "},
		{"", transformers, "read loss 0.7 "},
		{"loss", "loss: 0.3, val loss: 0.4", "read loss 0.3 "},
		{"val_loss", "epoch 9: val loss: 0.6, train loss: 0.5", "read val_loss 0.6 "},
		{"val_loss", "train: loss 0.5 | val: loss 0.6", "read val_loss 0.6 "},
		{"val_loss", `{"val": {"loss": 0.6}, "train": {"loss": 0.5}}`, "read val_loss 0.6 "},
		{"-f1", "F1 score: 0.93", `read f1_score 0.93 from the line "F1 score: 0.93"; higher is better`},
		{"-F1_score", "F1 score: 0.93", "read f1_score 0.93 "},
		{"-score", "F1 score: 0.93", "read f1_score 0.93 "},
		{"-val_accuracy", keras, "read val_accuracy 0.9558 "},
		{"-test_acc", lightningRich, "read test_acc 0.75 "},
		{"test_loss", lightningPlain, "read test_loss 0.25 "},
		{"eval_loss", transformers, "read eval_loss 0.25 "},
	} {
		got := read(search.StrictVersion, c.goal, c.output)
		if !strings.Contains(got.Read, c.want) {
			t.Errorf("goal %q, %q: %+v, want %q", c.goal, c.output, got, c.want)
		}
		for name, x := range got.Measured {
			if _, sign := search.Shown(name); !strings.Contains(got.Read, fmt.Sprint(" ", sign*x, " from")) {
				t.Errorf("%q: it says %q, and records %v", c.output, got.Read, x)
			}
		}
	}
}

// Stored searches keep reading these outputs as they did before.
func TestUnclearOutputIsRefused(t *testing.T) {
	for _, c := range []struct {
		output, want string
		before       float64
	}{
		{"F1 score: 0.93", "--maximise f1_score or --minimise f1_score", 0.93},
		{"epoch 9: val loss: 0.6, train loss: 0.5", "has val_loss and train_loss: name one of them, as in --minimise val_loss", 0.5},
		{"loss: 0.3, val loss: 0.4", "has loss and val_loss", 0.4},
		{"loss 0.3 (loss 0.4)", "has loss more than once", 0.4},
		{"loss: 1,25", "with a decimal point", 1},
		{"loss: 0,250", "with a decimal point", 0},
		{"loss: 1.320,25", "with a decimal point", 1.32},
		{"│ test_loss │ 0.25 │ 1.25 │", "more than one number", 0},
		{"  test_loss     0.25     1.25  ", "more than one number", 0},
		{lightningPlain, "printed train_loss and test_loss", 0},
	} {
		if got := read(search.StrictVersion, "", c.output); got.Fault != search.Unclear || !strings.Contains(got.Reason, c.want) {
			t.Errorf("%q: %+v, want %q", c.output, got, c.want)
		}
		if got := read(1, "loss", c.output); got.Measured["loss"] != c.before {
			t.Errorf("version 1, %q: %+v, want %v", c.output, got, c.before)
		}
	}
}

func TestGoalIsNotGuessed(t *testing.T) {
	for output, want := range map[string]float64{
		keras:          0.1485,
		lightningPlain: 0.25,
		transformers:   0.25,
		"Val Loss: 0.6\nTrain Loss: 0.5\nloss 0.4":             0.6,
		"valid_loss=0.6 test_loss=0.7":                         0.6,
		"loss=0.1 val_loss=0.6 best_val_loss=0.5":              0.6,
		"loss=0.1 val/loss=0.6\nscore: 4":                      0.6,
		"tributary.report: loss=1 val_loss=2":                  2,
		"tributary.report: loss=1\nval_loss=2":                 1,
		"tributary.report: test_loss=1\nval_loss=2":            1,
		"loss: 2\nscore: 4":                                    2,
		"retrieval loss: 3\nlatest_loss=4 interval 5\nloss: 2": 2,
	} {
		if got := read(search.HeldOutVersion, "", output); got.Fault != search.Fine || got.Measured["loss"] != want || strings.Contains(got.Read, "taken for") {
			t.Errorf("%q: %+v, want %v", output, got, want)
		}
	}
	for _, output := range []string{"score: 0.9", "val_loss=1\ntributary.report: score=0.9"} {
		if got := read(search.HeldOutVersion, "", output); got.Fault != search.Unclear || !strings.Contains(got.Reason, "--maximise score or --minimise score") {
			t.Errorf("%q: %+v, want a question", output, got)
		}
		for goal, want := range map[string]float64{"score": 0.9, "loss": 0.9, "-score": -0.9} {
			if got := read(search.HeldOutVersion, goal, output); got.Measured[goal] != want {
				t.Errorf("%q with the goal %s: %+v, want %v", output, goal, got, want)
			}
		}
	}
	if got := read(search.HeldOutVersion, "loss", keras); got.Measured["loss"] != 0.3066 {
		t.Errorf("--minimise loss gives %+v", got)
	}
}

func FuzzScores(f *testing.F) {
	f.Add([]byte("loss=-nan\raccuracy 1e999"))
	f.Add([]byte(keras + lightningRich))
	f.Fuzz(func(t *testing.T, text []byte) {
		s := newScores(&search.Config{Minimise: "loss", Keep: []search.Limit{{Measure: "-accuracy"}}, Version: len(text) % (search.StrictVersion + 1)})
		s.Write(text)
		for name, x := range s.result(0).Measured {
			if x-x != 0 {
				t.Fatalf("%s is %v", name, x)
			}
		}
	})
}
