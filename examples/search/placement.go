package main

import (
	"math"
	"slices"
	"time"

	"gonum.org/v1/gonum/floats"

	"tributary/internal/research/decide"
	"tributary/internal/server/place"
	"tributary/layout"
	"tributary/optim"
)

// placement times the updates of unlike shards on this machine, and places them by SurCo and as a
// cluster does.
func placement(r *run) error {
	servers := []string{"ps-1", "ps-2", "ps-3"}
	p := &decide.Placement{Servers: len(servers), Capacity: 0.5}
	for shard := range 12 {
		rows := 8 << (shard % 4)
		seconds, err := updateTime([]string{"sgd", "adamw", "adafactor"}[shard%3], rows)
		if err != nil {
			return err
		}
		p.Size, p.Compute = append(p.Size, float64(rows)), append(p.Compute, seconds)
	}
	floats.Scale(1/floats.Sum(p.Size), p.Size)
	floats.Scale(1/floats.Sum(p.Compute), p.Compute)
	p.Traffic = p.Size
	var hashed []int
	for _, name := range place.Shards("example", len(p.Size), servers, nil) {
		hashed = append(hashed, slices.Index(servers, name))
	}
	today, _ := p.Cost(p.Choice(hashed))
	tries, chance := uniform(seeded(1, 1), r.times(50), len(p.Size)*p.Servers, 0, 1), math.Inf(1)
	for _, costs := range tries {
		cost, _ := p.Cost(p.Solve(costs))
		chance = min(chance, cost)
	}
	best, least := decide.SurCo{Lambda: 2, Rate: 0.1, Steps: len(tries), Patience: len(tries)}.Minimise(p, tries[0])
	var learned []int
	for of := range slices.Chunk(best, p.Servers) {
		learned = append(learned, floats.MaxIdx(of))
	}
	r.say("modelled time of the slowest server:\nrendezvous hashing %.3f %v\nSurCo              %.3f %v\nbest of %d drawn   %.3f", today, hashed, least, learned, len(tries), chance)
	return nil
}

// updateTime is the shortest of some updates of a matrix.
func updateTime(name string, rows int) (seconds float64, err error) {
	rule, err := optim.New[float32](name, nil)
	if err != nil {
		return 0, err
	}
	l, err := layout.New([]layout.Tensor{{Name: "w", Shape: []int{rows, 1024}}}, layout.MaxChunkLen)
	if err != nil {
		return 0, err
	}
	in := optim.Input[float32]{LR: 0.01}
	in.G[optim.Grad], seconds = slices.Repeat([]float32{1}, l.P), math.Inf(1)
	runner := optim.NewRunner(rule, l, in.G[optim.Grad], optim.RunnerOptions{})
	for range 9 {
		begin := time.Now()
		runner.Step(in)
		seconds = min(seconds, max(time.Since(begin), time.Microsecond).Seconds())
	}
	return seconds, nil
}
