package launch

import (
	"fmt"
	"os"
	"slices"
	"strings"
)

// foreignGPUsWarning returns a warning if --gpus names a device that the launcher's own CUDA_VISIBLE_DEVICES lacks, or
// else "". Schedulers assign GPUs through that variable, and --gpus replaces it.
func foreignGPUsWarning(gpus []string) string {
	inherited, isSet := os.LookupEnv("CUDA_VISIBLE_DEVICES")
	given := strings.Split(strings.ReplaceAll(inherited, " ", ""), ",")
	if !isSet || !slices.ContainsFunc(gpus, func(gpu string) bool { return !slices.Contains(given, strings.TrimSpace(gpu)) }) {
		return ""
	}
	return fmt.Sprintf("--gpus %s names devices outside of the inherited CUDA_VISIBLE_DEVICES=%s, which may belong to other jobs: "+
		"give --gpus entries of that list, not positions in it", strings.Join(gpus, ","), inherited)
}
