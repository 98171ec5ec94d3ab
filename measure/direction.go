package measure

import (
	"regexp"
	"slices"
	"strings"
)

// errorNames are the usual names of metrics that are better when lower, beside those that end with "loss" or "error".
var errorNames = strings.Fields(`err mse rmse nmse nrmse msle rmsle sse mae medae mape smape wape mase crps
	wer cer ter eer perplexity ppl bpb bpc nll bce xent crossentropy kl kld ece brier fpr fnr fid lpips hausdorff`)

var (
	// nameWord matches a word in names such as val_mae, valMAE and top5.
	nameWord  = regexp.MustCompile(`[A-Z]?[a-z]+|[A-Z]+`)
	errorWord = regexp.MustCompile(`(loss|losses|error|errors)$`)
)

// DirectionOf guesses the direction of a user's metric from its name. It returns [Lower] if a word of the name is a
// usual name of an error, as in "val_mae", and otherwise [Higher].
func DirectionOf(name string) Direction {
	words := nameWord.FindAllString(name, -1)
	for i, word := range words {
		word = strings.ToLower(word)
		crossEntropy := word == "entropy" && i > 0 && strings.EqualFold(words[i-1], "cross")
		if crossEntropy || slices.Contains(errorNames, word) || errorWord.MatchString(word) && word != "gloss" {
			return Lower
		}
	}
	return Higher
}
