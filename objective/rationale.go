package objective

import (
	"tributary/optim"
	"tributary/tape"
)

func init() {
	Register(Def{
		Name:  "rationale_contrastive",
		Doc:   "decides by the words that people gave as reasons",
		Paper: "Resck et al., Findings of NAACL 2024, arXiv:2404.03098; visual-ds/plausible-nlp-explanations",
		Formula: `With the cross-entropy l of each text, and the scores r_0 of it reduced to its reasons and r_1 … of it reduced to other words,

    Σ w1·l + w2·(ln Σ_j exp(r_j,y) − r_0,y)`,
		Notes: []string{
			"The loss is a sum, as in the authors' code, and not a mean: rates of sgd are smaller by the size of a batch.",
			"It needs data with such copies. A column explained, 1 or 0, says which texts have reasons.",
		},
		Columns: []string{"rationale"}, Optional: []string{"explained"},
		Hypers: []optim.Hyper{number("w1", 0.5, 0, inf, "weight of the labels"), number("w2", 0.5, 0, inf, "weight of the reasons")},
		Loss: func(b *Batch) tape.Value {
			n := len(b.Labels)
			loss := b.crossEntropy().Scale(b.Float("w1"))
			if copies := b.Get("rationale").Rows() / max(1, n); copies > 0 {
				r := b.Get("rationale").GatherCols(b.repeated(copies))
				reasons := r.Gather(b.every(0, copies, n))
				all := reasons
				for j := 1; j < copies; j++ {
					all = all.ConcatCols(r.Gather(b.every(j, copies, n)))
				}
				if copies == 1 {
					all = all.ConcatCols(b.tape.Full(n, 1, 0))
				}
				contrast := all.LogSumExp().Sub(reasons)
				if b.Has("explained") {
					contrast = contrast.Mul(b.Get("explained"))
				}
				loss = loss.Add(contrast.Scale(b.Float("w2")))
			}
			return loss.Scale(float64(n))
		},
	})
}
