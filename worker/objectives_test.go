package worker

import (
	"math"
	"slices"
	"testing"

	"tributary/internal/client"
	"tributary/objective"
	"tributary/optim"
)

// Every objective trains: servers, shards and workers give, bit for bit, what one loop over
// the ranks gives.
func TestEveryObjective(t *testing.T) {
	for _, name := range objective.Names() {
		if d, _ := objective.Lookup(name); d.Constant || d.Alone || d.Library || d.Policy != nil {
			continue
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := objectiveJob(t, name, "model={kind: mlp, hidden: [6]}", "chunk=30", "shards=3", "servers=3", "ranks=3", "workers=2", "batch=12", "steps=4", "eval.every=0")
			got := inCluster(t, s)
			sameVector(t, got, plain(t, s))
			for i, x := range got {
				if math.IsNaN(float64(x)) || math.IsInf(float64(x), 0) {
					t.Fatalf("parameter %d is %v", i, x)
				}
			}
		})
	}
}

// What an objective draws is from the rank's own part: sets with one class twice, and whole
// lists, none of them twice.
func TestDraws(t *testing.T) {
	for name, check := range map[string]func(*Task, []int, []int) bool{
		"oko": func(task *Task, drawn, _ []int) bool {
			for set := range slices.Chunk(drawn, 3) {
				y := task.Train.Y
				if len(set) != 3 || set[0] == set[1] || y[set[0]] != y[set[1]] || y[set[2]] == y[set[0]] {
					return false
				}
			}
			return len(drawn) == 30
		},
		"ctr_welfare": func(task *Task, drawn, part []int) bool {
			id, there := task.Train.Column("auction").Data, map[float64]int{}
			for _, i := range part {
				there[id[i]]++
			}
			for _, i := range drawn {
				there[id[i]]--
			}
			for _, i := range drawn {
				if there[id[i]] != 0 {
					return false
				}
			}
			return len(drawn) >= 32
		},
	} {
		s := objectiveJob(t, name, "ranks=3", "data.partition={kind: dirichlet, alpha: 0.5, min_size: 40}")
		_, _, c := supervisedOf(t, s)
		for rank, part := range c.task.Parts {
			for update := uint64(1); update < 20; update++ {
				c.contribution(&client.Work{Step: update - 1, Update: update, Params: make([]float32, c.plan.Layout.P), Roles: []optim.Role{optim.Grad}}, rank)
				outside := slices.ContainsFunc(c.drawn, func(i int) bool { return !slices.Contains(part, i) })
				if outside || !check(c.task, c.drawn, part) {
					t.Fatalf("%s: rank %d drew %v", name, rank, c.drawn)
				}
			}
		}
	}
}
