package world

// State is what a rank keeps from update to update: three counts, then its rollouts, the
// newest first. It is never changed in place. nil is the state before the first rollout.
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

// Holds reports whether the newest rollout has the number.
func (s State) Holds(number uint64) bool { return s != nil && s.count(countNumber) == number }

// Version is that of the parameters which the newest rollout was sampled from.
func (s State) Version() uint64 { return s.count(countVersion) }
