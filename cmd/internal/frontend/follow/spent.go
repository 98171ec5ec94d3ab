package follow

// SpentFlag holds the flag with which a private job trains on after a restore.
type SpentFlag struct {
	SpentRounds *uint64 `help:"For a private job that was restored: the number of all rounds that it has run, also after its files were written. They are charged to its budget." placeholder:"N" env:"-"`
}
