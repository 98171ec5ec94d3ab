package decide

import (
	"math"
	"slices"

	"tributary/tape"
)

// Placement is the problem of assigning each shard to a server, so that no server is empty or exceeds its capacity. A
// solution is a 0/1 vector with the index shard·Servers + server. A server's time is (Σ compute)^0.9 + 0.3·(Σ
// traffic)^1.2.
type Placement struct {
	Size, Compute, Traffic []float64 // of each shard
	Servers                int
	Capacity               float64
}

// Choice returns the 0/1 solution vector that assigns shard i to servers[i].
func (p *Placement) Choice(servers []int) []float64 {
	y := make([]float64, len(servers)*p.Servers)
	for shard, s := range servers {
		y[shard*p.Servers+s] = 1
	}
	return y
}

// Solve implements [Combinatorial]. It finds the exact optimum by branch and bound, which is practical for a few dozen
// shards at most.
func (p *Placement) Solve(costs []float64) (best []float64) {
	least, load, chosen := math.Inf(1), make([]float64, p.Servers), make([]int, len(p.Size))
	var place func(shard int, regret float64)
	place = func(shard int, regret float64) {
		if shard == len(chosen) {
			if !slices.Contains(load, 0) {
				best, least = p.Choice(chosen), regret
			}
			return
		}
		own := costs[shard*p.Servers:][:p.Servers]
		for s, before := range load {
			if more := regret + own[s] - slices.Min(own); more < least && before+p.Size[shard] <= p.Capacity {
				chosen[shard], load[s] = s, before+p.Size[shard]
				place(shard+1, more)
				load[s] = before
			}
		}
	}
	place(0, 0)
	return best
}

// Cost implements [Combinatorial]. It returns the time of the slowest server, and the gradient of a smooth maximum of
// the servers' times.
func (p *Placement) Cost(choice []float64) (float64, []float64) {
	const sharpness = 20.0
	var t tape.Tape
	y := t.Matrix(len(p.Size), p.Servers, choice)
	times := y.Mul(t.Column(p.Compute)).SumCols().Pow(0.9).Add(y.Mul(t.Column(p.Traffic)).SumCols().Pow(1.2).Scale(0.3))
	return times.Top().Float(), tape.Grad(nil, times.Scale(sharpness).LogSumExp().Scale(1/sharpness), y)[0].Data()
}
