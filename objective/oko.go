package objective

import (
	"tributary/internal/base/rng"
	"tributary/optim"
	"tributary/tape"
)

func init() {
	Register(Def{
		Name:  "oko",
		Doc:   "sets of examples: which class is there twice? Rare classes are seen as often as frequent ones, and probabilities are honest",
		Paper: "Muttenthaler et al., ICLR 2024, arXiv:2307.02245; LukasMut/OKO models/oko_head.py",
		Formula: `A set has two examples of a class y and one of each of k other classes, all drawn evenly. With z the sum of the scores of its members,

    −ln softmax(z)_y`,
		Notes: []string{"A batch has as many sets as fit into it.", "With plenty of examples of every class it is not sure enough of itself."},
		Draw:  odd,
		Needs: "want more classes than k, and two examples of one of them",
		Hypers: []optim.Hyper{
			{Name: "k", Default: 1, Min: 0, Max: 1 << 10, Doc: "classes of a set beside that of the pair"},
			{Name: "targets", Default: "hard", Choices: []string{"hard", "soft"}, Doc: "the class of the pair, or all classes as often as they are there"},
		},
		Loss: func(b *Batch) tape.Value {
			size := b.Hyper.Int("k") + 2
			sets := len(b.Labels) / size
			set, pair := b.tape.Ints(sets*size), b.tape.Ints(sets)
			for i := range set {
				set[i] = i / size
				for j := set[i] * size; j < i; j++ {
					if b.Labels[j] == b.Labels[i] {
						pair[set[i]] = b.Labels[i]
					}
				}
			}
			z := b.Get("logits").Gather(b.every(0, 1, len(set))).Scatter(set, sets)
			if b.Hyper.String("targets") == "soft" {
				of := z.Gather(set).GatherCols(b.Labels[:len(set)]).Scatter(set, sets)
				return z.LogSumExp().Sub(of.Scale(1 / float64(size))).Mean()
			}
			return z.LogSumExp().Sub(z.GatherCols(pair)).Mean()
		},
	})
}

// odd draws sets of a pair and of one example each of other classes.
func odd(dst, drawn []int, p *Pool, v optim.Values, k rng.Key) []int {
	classes, others := p.parted("labels").values, v.Int("k")
	twice := false
	for _, c := range classes {
		twice = twice || len(c) > 1
	}
	if !twice || len(classes) <= others {
		return dst
	}
	order := make([]int, len(classes))
	for set, try := 0, uint64(0); set < max(1, len(drawn)/(others+2)); try++ {
		now := k.With(try)
		now.Perm(order)
		pair := classes[order[0]]
		if len(pair) < 2 {
			continue
		}
		one := now.WithString("one")
		a, b := one.IntN(0, len(pair)), one.IntN(1, len(pair)-1)
		if b >= a {
			b++
		}
		dst = append(dst, pair[a], pair[b])
		for i, c := range order[1 : others+1] {
			dst = append(dst, classes[c][one.IntN(uint64(i+2), len(classes[c]))])
		}
		set++
	}
	return dst
}
