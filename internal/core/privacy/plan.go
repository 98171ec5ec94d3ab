package privacy

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
)

// Settings describe a private training run.
type Settings struct {
	Epsilon, Delta float64 // the budget
	Clip           float64 // the largest norm of a client's update; 0 makes it follow the median norm
	Noise          float64 // the noise multiplier; 0 selects the smallest one with which Rounds fit the budget
	Clients        int     // size of the population, including clients that are absent
	Expected       int     // expected number of clients in a round
	Rounds         uint64  // number of rounds wanted
	LargeOrders    bool    // if false, the accountant uses orders above 63 only if the budget is too small without them
}

// Plan holds the settings of a private run with everything that follows from them. It is read-only.
type Plan struct {
	Settings // Noise is never 0.
	// Slots is the largest sample that a round takes. A larger one occurs at most once in 10¹² rounds, and is truncated.
	Slots int
	// MaxRounds is the number of rounds that the budget pays for, including any that a rollback undoes. It is at least 1.
	MaxRounds uint64

	sampled, unsampled *Accountant
}

// BudgetError is returned if the budget is too small for one round or, if the noise is calibrated, for the rounds.
type BudgetError struct {
	Rounds   uint64
	Noise    float64
	Smallest float64 // the smallest epsilon that would suffice
}

// Error names the smallest possible epsilon.
func (e *BudgetError) Error() string {
	rounds := fmt.Sprintf("%d rounds", e.Rounds)
	if e.Rounds == 1 {
		rounds = "one round"
	}
	return fmt.Sprintf("the smallest possible epsilon for %s with a noise multiplier of %v is %v", rounds, e.Noise, math.Ceil(e.Smallest*1e4)/1e4)
}

// ErrSettings is returned for settings that are out of range.
var ErrSettings = errors.New("the privacy settings are out of range")

// The limits of the settings. A smaller delta would be comparable to the chance that a sample is truncated.
const (
	MinDelta = 1e-9
	MinClip  = 1e-30
	MaxClip  = 1e30
	// maxClients keeps the fixed-point sum of all updates far below 2⁶³.
	maxClients = 1 << 24
)

func (s *Settings) valid() bool {
	return s.Epsilon > 0 && s.Epsilon <= math.MaxFloat64 && s.Delta >= MinDelta && s.Delta < 1 && (s.Clip == 0 || s.Clip >= MinClip && s.Clip <= MaxClip) &&
		(s.Noise == 0 || s.Noise >= MinNoise && s.Noise <= MaxNoise) && s.Expected >= 1 && s.Expected <= s.Clients && s.Clients <= maxClients && s.Rounds >= 1
}

// plans caches recent plans, because a job is validated and compiled many times and a calibration takes milliseconds.
var plans = struct {
	sync.Mutex
	of map[Settings]*Plan
}{of: map[Settings]*Plan{}}

const cachedPlans = 256

// NewPlan returns the plan for the settings. The error is [ErrSettings] or a [*BudgetError].
func NewPlan(s Settings) (*Plan, error) {
	if !s.valid() {
		return nil, ErrSettings
	}
	plans.Lock()
	defer plans.Unlock()
	if p := plans.of[s]; p != nil {
		return p, nil
	}
	p, needed := &Plan{Settings: s}, uint64(1)
	for large := s.LargeOrders; ; large = true {
		used := orders
		if !large {
			used = orders[:slices.Index(orders, firstLargeOrder)]
		}
		if s.Noise == 0 {
			p.Noise, _ = calibrate(s.Rate(), s.Rounds, s.Epsilon, s.Delta, used) // A failure shows in MaxRounds.
			needed = min(s.Rounds, maxRounds)
		}
		p.sampled, p.unsampled = &Accountant{divergences(s.Rate(), p.Noise, used)}, &Accountant{divergences(1, p.Noise, used)}
		if p.MaxRounds = p.sampled.Rounds(s.Epsilon, s.Delta); large || p.MaxRounds >= needed {
			break
		}
	}
	if p.MaxRounds < needed {
		return nil, &BudgetError{needed, p.Noise, p.sampled.Epsilon(needed, s.Delta)}
	}
	p.Slots = slots(s.Clients, s.Expected)
	if len(plans.of) == cachedPlans {
		clear(plans.of)
	}
	plans.of[s] = p
	return p, nil
}

// Rate returns the probability that a round samples a given client.
func (s *Settings) Rate() float64 { return float64(s.Expected) / float64(s.Clients) }

// slots returns the smallest size that a Poisson sample exceeds with a probability of at most 10⁻¹².
func slots(clients, expected int) int {
	if expected == clients {
		return clients
	}
	logFactorial := func(n int) float64 { x, _ := math.Lgamma(float64(n + 1)); return x }
	rate, tail := float64(expected)/float64(clients), 0.0
	size := min(clients, expected+20*int(math.Sqrt(float64(expected)))+100) // The tail beyond this size is below 10⁻⁴⁰.
	for ; size > expected; size-- {
		rest := clients - size
		tail += math.Exp(logFactorial(clients) - logFactorial(size) - logFactorial(rest) + float64(size)*math.Log(rate) + float64(rest)*math.Log1p(-rate))
		if tail > 1e-12 {
			break
		}
	}
	return size
}

// Sample returns the clients of a round in ascending order. Each is included independently with probability
// [Settings.Rate], so the sample may be empty. It panics if key is zero.
func (p *Plan) Sample(key Key, round uint64) []int {
	if key == (Key{}) {
		panic("privacy: a sample needs a key")
	}
	stream, sample := rand.New(rand.NewChaCha8(key.with("sample", round))), []int{}
	for client := 0; client < p.Clients && len(sample) < p.Slots; client++ {
		if stream.IntN(p.Clients) < p.Expected {
			sample = append(sample, client)
		}
	}
	return sample
}

// Spent counts the rounds that have been charged to a budget. It is immutable, and nil means that nothing was spent.
type Spent struct {
	Rounds  uint64   `json:"rounds"`
	Invited []uint32 `json:"invited,omitempty"` // by client: how many of the rounds invited it
}

// Charged returns the number of rounds charged. s may be nil.
func (s *Spent) Charged() uint64 {
	if s == nil {
		return 0
	}
	return s.Rounds
}

// Add returns what is spent after further rounds, each of which invited the given clients. s may be nil.
func (s *Spent) Add(rounds uint64, clients []int) *Spent {
	sum := &Spent{Rounds: s.Charged() + rounds}
	if s != nil {
		sum.Invited = slices.Clone(s.Invited)
	}
	for _, client := range clients {
		sum.Invited = append(sum.Invited, make([]uint32, max(0, client+1-len(sum.Invited)))...)
		sum.Invited[client] += uint32(rounds)
	}
	return sum
}

// AddForAll is [Spent.Add] for rounds whose invitations are unknown. They count as having invited all clients of the job.
func (s *Spent) AddForAll(rounds uint64, clients int) *Spent {
	all := make([]int, clients)
	for i := range all {
		all[i] = i
	}
	return s.Add(rounds, all)
}

// Report states the guarantee that holds for everything a run has released so far.
type Report struct {
	// Epsilon holds against those who see only models.
	Epsilon float64 `json:"epsilon"`
	// EpsilonParticipants holds against those who also see which clients are invited. Sampling then amplifies nothing,
	// so it is the cost of the rounds of the client that was invited most often.
	EpsilonParticipants float64 `json:"epsilon_participants"`
	Delta               float64 `json:"delta"`
	Noise               float64 `json:"noise"`  // the noise multiplier
	Rounds              uint64  `json:"rounds"` // rounds charged, including those that a rollback undid
	// Simulated is true if samples and noise followed from the job's seed. The model is then not private.
	Simulated bool `json:"simulated,omitempty"`
}

// Report returns the guarantee after the rounds in s. It returns nil if p is nil, as it is in a job without privacy.
func (p *Plan) Report(s *Spent) *Report {
	if p == nil {
		return nil
	}
	r := &Report{Epsilon: p.sampled.Epsilon(s.Charged(), p.Delta), Delta: p.Delta, Noise: p.Noise, Rounds: s.Charged()}
	if s != nil && len(s.Invited) > 0 {
		r.EpsilonParticipants = p.unsampled.Epsilon(uint64(slices.Max(s.Invited)), p.Delta)
	}
	return r
}

// NotPrivate is the warning that accompanies the result of a simulation.
const NotPrivate = "the noise of a simulation follows from the seed, so its model is not private"

// String returns the report as one line. It rounds both epsilons up.
func (r *Report) String() string {
	up := func(x float64) float64 { return math.Ceil(x*1e3) / 1e3 }
	text := fmt.Sprintf("epsilon %v (%v against participants) at delta %v, noise multiplier %v, rounds charged: %d",
		up(r.Epsilon), up(r.EpsilonParticipants), r.Delta, r.Noise, r.Rounds)
	if r.Simulated {
		text += "; " + NotPrivate
	}
	return text
}
