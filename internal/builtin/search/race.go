package search

import (
	"math"
	"slices"
)

// Race is the schedule of AC-Band, which finds a good configuration by elimination. Groups of K configurations compete
// on a fresh problem instance, and only the winner of each race is observed.
//
// "AC-Band: A Combinatorial Bandit-Based Approach to Algorithm Configuration",
// DOTBielefeld/ACBand.
type Race struct {
	K      int
	Epochs []Epoch
}

// Epoch is one phase of a [Race], in which new configurations compete with the best one so far.
type Epoch struct {
	Configurations int
	Share          float64 // a group of x configurations keeps x/Share of them, rounded down
	Cost           float64 // the epoch gets budget/Cost problem instances
}

// NewRace returns the schedule for about n configurations that race in groups of k.
func NewRace(n, k int) *Race {
	n0 := float64(n + 1)
	r := &Race{K: k, Epochs: make([]Epoch, int(math.Ceil(math.Log2(n0))))}
	epochs := float64(len(r.Epochs))
	c1, c2, c3 := raceCosts(n0, epochs, float64(k))
	for i := range r.Epochs {
		e := float64(i + 1)
		p := math.Pow(2, e)
		r.Epochs[i] = Epoch{int(math.Ceil(n0/p)) + 1, (e + float64(k) - 1) / e,
			p * (c1*epochs - (math.Pow(2, epochs)-1)*(2*c1-c2-c3)) / (math.Pow(2, epochs) * (c2 + c3 - e*c1))}
	}
	return r
}

func raceCosts(n0, epochs, k float64) (c1, c2, c3 float64) {
	base := math.Log(1 + (k-1)/epochs)
	return math.Log(2) / base, 1 + math.Log(5*n0)/base, math.Log(k) / base
}

// left is how many of x stay after a race.
func (e *Epoch) left(x int) int { return int(float64(x) / e.Share) }

// Rounds returns the number of elimination rounds that epoch e needs until one configuration is left.
func (r *Race) Rounds(e *Epoch) int {
	n, rounds := e.Configurations, 0
	for first := true; n >= r.K && (first || n > r.K); first = false {
		n = max(e.left(r.K), 1)*(n/r.K) + n%r.K
		rounds++
	}
	for ; n > 1; n = e.left(n) {
		rounds++
	}
	return rounds
}

// Eliminate runs the elimination rounds of epoch e, spreading the given number of problem instances over them. The best
// configuration so far must be the last of configurations. Eliminate returns the survivors of each round; the last
// round has one. run returns the index in group of the winner on an instance. If run reports false because the winner
// is not known yet, Eliminate stops and reports false.
func (r *Race) Eliminate(e *Epoch, configurations []int, instances int, run func(group []int, instance int) (winner int, ok bool)) (left [][]int, ok bool) {
	each := instances / max(1, r.Rounds(e))
	compete := func(group []int, from, n, stay int) ([]int, bool) {
		wins := make(map[int]int, len(group))
		for i := range n {
			w, ok := run(group, from+i)
			if !ok {
				return nil, false
			}
			wins[group[w]]++
		}
		best := slices.Clone(group)
		slices.SortStableFunc(best, func(a, b int) int { return wins[b] - wins[a] })
		return best[:max(1, stay)], true
	}
	now := configurations
	for round := 0; len(now) > 1; round++ {
		from := round * each
		if len(now) < r.K {
			if now, ok = compete(now, from, each, e.left(len(now))); !ok {
				return left, false
			}
			left = append(left, now)
			continue
		}
		groups := len(now) / r.K
		next := slices.Clone(now[groups*r.K:]) // too few for a race: they go through
		for g := range groups {
			stay, ok := compete(now[g*r.K:(g+1)*r.K], from+g*(each/groups), each/groups, e.left(r.K))
			if !ok {
				return left, false
			}
			next = append(next, stay...)
		}
		now = next
		left = append(left, now)
	}
	return left, true
}

func init() {
	Register(Method{Name: "race", Doc: "runs the trials of a step as a race, all with the same seed, and eliminates those that win least.",
		Paper: "AC-Band; DOTBielefeld/ACBand", Seeds: true, WholeSteps: true, MinParallel: 2,
		Next: func(q *Request) []float64 {
			group, _ := q.race(q.Number / q.Parallel)
			if i := q.Number % q.Parallel; i < len(group) {
				return q.contender(group[i])
			}
			if q.tried != nil { // a rank to spare
				return q.pointOf(q.untried(q.Draw(1), q.tried))
			}
			return q.Draw(1)
		},
		Best: func(q *Request) int {
			_, winner := q.race(q.Trials/q.Parallel + 1)
			point, best := q.pointOf(q.settingsAt(q.contender(winner))), -1
			for i := range q.Answers {
				if a := &q.Answers[i]; slices.Equal(a.At, point) && !math.IsInf(a.Value, 1) && (best < 0 || a.before(&q.Answers[best])) {
					best = i
				}
			}
			return best
		}})
}

// contender is the point of configuration number n. Configurations differ from each other as long as the space has enough points.
func (q *Request) contender(n int) []float64 {
	at := *q
	if at.Number = n; q.Version == 0 || math.IsInf(q.Size(), 1) {
		return at.Draw(0)
	}
	taken := settingsSet{}
	var settings []float32
	for at.Number = 0; at.Number <= int(math.Mod(float64(n), q.Size())); at.Number++ {
		settings = at.untried(at.Draw(0), taken)
		taken.add(settings)
	}
	return q.pointOf(settings)
}

// race replays all races until the given step, and returns the configurations that compete in
// it, by number, and the best one until then.
func (q *Request) race(step int) (group []int, winner int) {
	costs, now, fresh := q.costs(), 0, 1
	run := func(g []int, _ int) (int, bool) {
		if now == step || (now+1)*q.Parallel > q.Trials {
			group = g
			return 0, false
		}
		best, least := 0, math.Inf(1)
		for i := range g {
			if a, ok := costs[now*q.Parallel+i]; ok && a.Value < least {
				best, least = i, a.Value
			}
		}
		now++
		return best, true
	}
	r, budget := NewRace(q.contenders(), q.Parallel), float64(q.Trials/q.Parallel)
	for i := 0; q.Parallel > 1; i++ {
		e := &Epoch{Configurations: q.Parallel, Share: float64(q.Parallel)} // what is left of the budget
		instances := 1
		if i < len(r.Epochs) {
			e = &r.Epochs[i]
			instances = int(budget / e.Cost)
		}
		all := make([]int, e.Configurations)
		for k := range all {
			all[k] = fresh + k
		}
		fresh += len(all) - 1
		all[len(all)-1] = winner
		left, ok := r.Eliminate(e, all, max(instances, r.Rounds(e)*((len(all)+q.Parallel-1)/q.Parallel)), run)
		if !ok {
			return group, winner
		}
		winner = left[len(left)-1][0]
	}
	return []int{step}, winner // one at a time is no race
}

// contenders is with how many configurations the races of the budget can begin.
func (q *Request) contenders() int {
	n, steps := q.Parallel, q.Trials/max(1, q.Parallel)
	for ; n < q.Trials; n++ {
		r, need := NewRace(n+1, q.Parallel), 0
		for i := range r.Epochs {
			e := &r.Epochs[i]
			need += max(int(float64(steps)/e.Cost), r.Rounds(e)*((e.Configurations+q.Parallel-1)/q.Parallel))
		}
		if need > steps {
			break
		}
	}
	return n
}
