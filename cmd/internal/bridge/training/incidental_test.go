package training

import (
	"strings"
	"testing"
)

func TestOnlyLikelyExperimentsConflict(t *testing.T) {
	for conflicts, forms := range map[bool][]string{
		false: {"--num-workers #", "--log-dir logs/#", "--logdir #", "--output_dir out-#", "--out #", "--hf-cache-dir #",
			"--dataloader_num_workers #", "--run_name #", "--device cuda:#", "--gpus 0 #", "--trainer.devices #",
			"hydra.run.dir=#", "+data.num_workers=#", "--log-dir # a.yaml", "--scratch-dir /tmp/#"},
		true: {"--fold #", "--data #", "--output-dim #", "--dropout #", "--holdout-file #", "--catalog-path #", "--data-dir #",
			"--log-dir logs #.yaml", "--num-workers 4 #", "--per_device_train_batch_size #", "--batch-per-gpu #",
			"--checkpoint-path #", "--network-dir #", "output #", "--outputs #", "--model-name #"},
	} {
		for _, form := range forms {
			for _, released := range []bool{false, true} {
				stored := &experiment{Options: []string{"--lr 1", strings.ReplaceAll(form, "#", "1")}, released: released}
				given := started("12", "", "--lr 1,"+strings.ReplaceAll(form, "#", "2"))
				given.Released = given.Options
				if got := stored.conflict(given); (got != "") != conflicts || stored.difference(given) == "" {
					t.Errorf("%s: the conflict is %q, and the difference %q", form, got, stored.difference(given))
				}
			}
		}
	}
}

func TestVariantsIgnoreIncidentalOptions(t *testing.T) {
	var none *experiment
	e := none.after(started("11", "0", "--data a,--out 1"), false).after(started("11", "1", "--data b,--out 1"), false)
	if got := e.conflict(started("12", "1", "--data b,--out 2")); got != "" {
		t.Error(got)
	}
}

func TestPartOfALargerJobConflictsOnlyAsAnotherElement(t *testing.T) {
	var none *experiment
	e := none.after(&script{Options: []string{"--data a"}, Element: "0"}, false)
	for element, conflicts := range map[string]bool{"": false, "0": false, "1": true} {
		if got := e.conflict(&script{Options: []string{"--data b"}, Part: true, Element: element}); (got != "") != conflicts {
			t.Errorf("element %q: got %q", element, got)
		}
	}
}
