package search

import (
	"slices"
	"strings"
	"testing"
)

func TestTrialArguments(t *testing.T) {
	c := &Config{Steps: 50, Over: []Dimension{{Field: "lr", From: 0, To: 1}, {Field: "data.tag", Values: []Value{"a", "$(b) {lr};"}}}}
	trial := Trial{Config: c, Number: 3, Seed: 7, Settings: []float32{0.25, 1}}
	for command, want := range map[string][]string{
		"python train.py":              {"python", "train.py", "--lr=0.25", "--data.tag=$(b) {lr};", "--steps=50"},
		"python train.py out/{trial}":  {"python", "train.py", "out/3", "--lr=0.25", "--data.tag=$(b) {lr};", "--steps=50"},
		"{lr} rate={lr} {data.tag} {}": {"{lr}", "rate=0.25", "$(b) {lr};", "{}"},
	} {
		if got := trial.Arguments(strings.Fields(command)); !slices.Equal(got, want) {
			t.Errorf("%s becomes %q, want %q", command, got, want)
		}
	}
	want := []string{"TRIBUTARY_TRIAL_LR=0.25", "TRIBUTARY_TRIAL_DATA_TAG=$(b) {lr};", "TRIBUTARY_TRIAL_SEED=7", "TRIBUTARY_TRIAL=3", "TRIBUTARY_TRIAL_STEPS=50"}
	if got := trial.Environment(); !slices.Equal(got, want) {
		t.Errorf("the environment is %q, want %q", got, want)
	}
}

func TestEverySettingReachesTheCommand(t *testing.T) {
	c := &Config{Steps: 50, Version: StrictVersion, Over: []Dimension{{Field: "lr", From: 0, To: 1}, {Field: "amp", Values: []Value{"", "--amp"}}}}
	for command, want := range map[string][2]string{
		"train":                {"train --lr=0.25 --steps=50", "train --lr=0.25 --amp --steps=50"},
		"train -r {lr}":        {"train -r 0.25 --steps=50", "train -r 0.25 --amp --steps=50"},
		"train {amp} n{steps}": {"train n50 --lr=0.25", "train --amp n50 --lr=0.25"},
		"sh -ec $@{steps}":     {"sh -ec $@50 sh --lr=0.25", "sh -ec $@50 sh --lr=0.25 --amp"},
	} {
		for amp := range want {
			trial := Trial{Config: c, Settings: []float32{0.25, float32(amp)}}
			if got := trial.Arguments(strings.Fields(command)); !slices.Equal(got, strings.Fields(want[amp])) {
				t.Errorf("%s becomes %q, want %s", command, got, want[amp])
			}
		}
	}
}

func TestCheckNames(t *testing.T) {
	for field, ok := range map[string]bool{"lr": true, "model.width": true, "-c": false, "a b": false, "a=b": false, "Accuracy": false, "failed": false} {
		c := Config{Minimise: "-accuracy", Over: []Dimension{{Field: field}}}
		if err := c.CheckNames(); (err == nil) != ok {
			t.Errorf("a setting named %q: %v", field, err)
		}
	}
}
