package protocol

// AllZero is the header field Same of a shard whose part of all contributions is zero. Such a
// shard agrees with whatever the others find.
const AllZero = "zero"

// SameDataWarning returns the warning that a pair such as "ranks 0 and 1" pushes identical
// contributions, and what to do about it.
func SameDataWarning(pair string, learners bool) (text, hint string) {
	if learners {
		return pair + " compute identical updates in consecutive rounds, so they read the same data",
			"Take the batches from sync.loader(dataset, global_batch=…), or choose them by sync.streams."
	}
	return pair + " push identical gradients in consecutive steps, so they read the same data",
		"Take the batches from opt.loader(dataset) or tributary.hf.Trainer, or choose them by the rank in opt.unit; with DiLoCo use sync.loader(dataset)."
}
