package objective

import (
	"tributary/optim"
	"tributary/tape"
)

func init() {
	Register(Def{
		Name:  "acls",
		Doc:   "adaptive and conditional label smoothing, for calibrated probabilities",
		Paper: "Park et al., ICCV 2023; cvlab-yonsei/ACLS calibrate/losses/acls.py",
		Formula: `With m the greatest of the K scores z and t how many have it,

    −ln p_y + alpha·(pos_lambda·t·(m − margin)₊² + neg_lambda/(K−1)·Σ_{z<m} (m − z − margin)₊²)

where m is a constant in the second term.`,
		Notes: []string{
			"It helps models that are over-confident: few examples or wrong labels. Others it makes worse.",
			"As in the authors' code the first penalty is on the raw score; the paper has its distance to the smallest.",
		},
		Hypers: []optim.Hyper{
			number("alpha", 0.1, 0, inf, "weight of both penalties"), number("margin", 10, 0, inf, "score, and lead over others, without a penalty"),
			number("pos_lambda", 1, 0, inf, "weight of the penalty on the greatest score"), number("neg_lambda", 0.1, 0, inf, "weight of the penalty on its lead"),
		},
		Loss: func(b *Batch) tape.Value {
			z, margin := b.Get("logits"), b.Float("margin")
			lead := z.Top().Sub(z)
			others := lead.Step(0)
			high := z.GatherCols(first(z)).Above(margin)
			ties := others.Neg().Plus(1).SumRows()
			far := b.allowed(lead.Above(margin))
			penalty := high.Mul(high).Mul(ties).Scale(b.Float("pos_lambda")).Add(far.Mul(far).SumRows().Scale(b.Float("neg_lambda") / max(1, float64(z.Cols()-1))))
			return b.crossEntropy().Add(penalty.Scale(b.Float("alpha")))
		},
	})
	Register(Def{
		Name:  "mbls",
		Doc:   "margin-based label smoothing: penalises scores that lag far behind the greatest",
		Paper: "Liu et al., CVPR 2022, arXiv:2111.15430; cvlab-yonsei/ACLS calibrate/losses/mbls.py",
		Formula: `With m the greatest of the K scores z,

    −ln p_y + alpha/K·Σ (m − z − margin)₊`,
		Hypers: []optim.Hyper{number("alpha", 0.1, 0, inf, "weight of the penalty"), number("margin", 10, 0, inf, "lag without a penalty")},
		Loss: func(b *Batch) tape.Value {
			z := b.Get("logits")
			far := b.allowed(z.GatherCols(first(z)).Sub(z).Above(b.Float("margin")))
			return b.crossEntropy().Add(far.SumRows().Scale(b.Float("alpha") / float64(z.Cols())))
		},
	})
}
