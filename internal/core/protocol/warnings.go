package protocol

import "fmt"

// AllZero is the value of the header field Same with which a shard reports that all contributions to it are zero. Such
// a shard cannot tell whether ranks read the same data, so it counts as agreeing with the other shards.
const AllZero = "zero"

// SameDataWarning returns the text and the hint of the warning that two ranks or learners read the same data. pair
// names them, as in "ranks 0 and 1".
func SameDataWarning(pair string, learners bool) (text, hint string) {
	if learners {
		return pair + " compute identical updates in consecutive rounds, so they read the same data",
			"Take the batches from sync.loader(dataset, global_batch=…), or choose them by sync.streams."
	}
	return pair + " push identical gradients in consecutive steps, so they read the same data",
		"Take the batches from opt.loader(dataset) or tributary.hf.Trainer, or choose them by the rank in opt.unit; with DiLoCo use sync.loader(dataset)."
}

// ExcessHint follows the warning that the states of ranks exceed the capacity of a server.
const ExcessHint = "The job continues, but that server may run out of memory: raise its --capacity, " +
	"spread the states over more servers and ranks, or choose an optimizer with less state."

// SkippedWarning says how many steps the slower ranks of an asynchronous job skipped in stops of release 0.3.0.
func SkippedWarning(steps uint64) string {
	return fmt.Sprintf("stops, moves or repairs have made slower ranks skip up to %d steps to reach the fastest one; those steps are not trained", steps)
}
