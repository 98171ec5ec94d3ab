package world

// State is the data that a rank keeps between updates: three counters, followed by its rollouts, newest first. It is
// never changed in place. The state before the first rollout is nil.
type State []float32

// The counts of a state. Each takes two numbers of 24 bits, which float32 holds exactly.
const (
	countNumber = 2 * iota
	countVersion
	countKept
	header
)

func (s State) count(at int) uint64 { return uint64(s[at])<<24 | uint64(s[at+1]) }

func (s State) setCount(at int, n uint64) { s[at], s[at+1] = float32(n>>24), float32(n&(1<<24-1)) }

// Holds reports whether the newest rollout in s has the given number.
func (s State) Holds(number uint64) bool { return s != nil && s.count(countNumber) == number }

// Version returns the version of the parameters that sampled the newest rollout.
func (s State) Version() uint64 { return s.count(countVersion) }
