package training

import (
	"strings"
	"testing"
)

func started(launch, task, options string) *script {
	return &script{Launch: launch, Task: task, Options: strings.Split(options, ",")}
}

func TestExperimentRemembersItsOptions(t *testing.T) {
	var none *experiment
	first := none.after(started("11", "0", "--fold 0,--gpu 0"), false)
	for name, c := range map[string]struct {
		joins      *script
		together   bool
		keepsFirst bool
	}{
		"another task of the launch":    {started("11", "1", "--fold 0,--gpu 1"), false, true},
		"an accepted launch beside it":  {started("12", "0", "--fold 0,--gpu 1"), true, true},
		"a resume by another launch":    {started("12", "1", "--fold 1"), false, false},
		"a second command of same task": {started("11", "0", "--fold 1"), false, false},
	} {
		if first.difference(c.joins) == "" {
			t.Errorf("%s: its options were known before it joined", name)
		}
		next := first.after(c.joins, c.together)
		if got := next.difference(c.joins); got != "" || next.after(c.joins, false) != nil {
			t.Errorf("%s: its options are not stored once: %s", name, got)
		}
		if got := next.difference(started("13", "0", "--gpu 0,--fold 0")); (got == "") != c.keepsFirst {
			t.Errorf("%s: the first options give %q", name, got)
		}
	}
}

func TestReleasedArgumentsStillMatch(t *testing.T) {
	stored := &experiment{Options: []string{"--label-key …"}, released: true}
	same := &script{Options: []string{"--label-key …3f2a"}, Released: stored.Options}
	if got := stored.difference(same); got != "" {
		t.Fatal(got)
	}
	other := &script{Options: []string{"--label-key …0b1c"}, Released: stored.Options}
	const want = "it had --label-key …3f2a where this run has --label-key …0b1c"
	if got := stored.after(same, false).difference(other); got != want {
		t.Errorf("after the upgrade: got %q, want %q", got, want)
	}
}
