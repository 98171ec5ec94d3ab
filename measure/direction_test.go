package measure

import (
	"strings"
	"testing"
)

func TestDirectionOf(t *testing.T) {
	for want, names := range map[Direction]string{
		Lower:  "rmse mae wer perplexity val_mae valMAE eval/WER test-rmse RMSE mse2 loss valloss log_loss top5_error losses cross_entropy",
		Higher: "accuracy r2 dice f1 power answer_f1 cancer_auc maestro filter_recall fidelity gloss_accuracy lossless_ratio entropy 精度",
	} {
		for name := range strings.FieldsSeq(names) {
			if got := DirectionOf(name); got != want {
				t.Errorf("%s is better when %s, want %s", name, got, want)
			}
		}
	}
}
