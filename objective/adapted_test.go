package objective

import (
	"math"
	"testing"

	"tributary/tape"
)

// adapted turn the inputs of recorded cases into the columns that workers have.
var adapted = map[string]func(t *testing.T, c *goldenCase){
	"ctr_welfare": func(_ *testing.T, c *goldenCase) { c.flatten("auction", "target", "prediction", "bid") },
	"neural_ndcg": func(t *testing.T, c *goldenCase) {
		if c.Inputs["transposed"] == true && c.Inputs["powered"] == false {
			t.Skip("the authors' code divides linear gains by the ideal of others here")
		}
		if u, ok := c.Inputs["uniform"].([]any); ok {
			all := list(u)
			rows := make([]any, len(all)/len(u))
			for i := range rows {
				var row []any
				for s := range u {
					row = append(row, all[s*len(rows)+i])
				}
				rows[i] = row
			}
			c.Inputs["uniform"], c.Inputs["samples"] = rows, len(u)
		}
		c.flatten("list", "relevance", "scores")
	},
	"oko": func(_ *testing.T, c *goldenCase) {
		var labels []any
		for i, pair := range c.Inputs["pair_class"].([]any) {
			odd := c.Inputs["odd_classes"].([]any)[i].([]any)
			labels = append(append(labels, pair), odd...)
			labels = append(labels, pair)
			c.Inputs["k"] = len(odd)
		}
		c.Inputs["labels"] = labels
		c.rename("logits", "logits")
	},
	"antidote": func(_ *testing.T, c *goldenCase) { c.rename("antidote_logits", "counterpart") },
	"rationale_contrastive": func(_ *testing.T, c *goldenCase) {
		// The penalty on weights is the optimizer's, and the gradient by them the model's.
		for _, w := range list(c.Inputs["weight"]) {
			*c.Expect.Value -= c.Inputs["alpha"].(float64) / 2 * w * w
		}
		for _, k := range []string{"alpha", "weight", "bias", "x", "x_rationale"} {
			delete(c.Inputs, k)
		}
		delete(c.Expect.Grad, "weight")
		delete(c.Expect.Grad, "bias")
		// Texts without reasons come last.
		r, dr := c.Inputs["rationale_logits"].([]any), c.Expect.Grad["rationale_logits"].([]any)
		n := len(c.Inputs["labels"].([]any))
		var explained []any
		for i := range n {
			explained = append(explained, float64(1))
			if i < len(r) || len(r) == 0 {
				continue
			}
			explained[i] = float64(0)
			zeros := make([]any, len(r[0].([]any)))
			for j := range zeros {
				zeros[j] = make([]any, len(r[0].([]any)[0].([]any)))
				for k := range zeros[j].([]any) {
					zeros[j].([]any)[k] = float64(0)
				}
			}
			r, dr = append(r, zeros), append(dr, zeros)
		}
		c.Inputs["rationale_logits"], c.Expect.Grad["rationale_logits"], c.Inputs["explained"] = r, dr, explained
		c.rename("rationale_logits", "rationale")
	},
	"cfg_diffusion": func(_ *testing.T, c *goldenCase) {
		c.rename("eps_cond", "logits")
		c.rename("eps_uncond", "unconditional")
		c.rename("eps", "noise")
	},
	"score": func(t *testing.T, c *goldenCase) {
		testAttack(t, "score", c)
		for k := range c.Expect.Grad {
			if k != "logits" && k != "logits_adv" { // those by weights are the model's
				delete(c.Expect.Grad, k)
			}
		}
		delete(c.Inputs, "model")
		c.rename("logits_adv", Adversarial)
	},
	"comp_sum_adversarial": func(t *testing.T, c *goldenCase) {
		if c.Expect.XAdv != nil {
			testAttack(t, "comp_sum_adversarial", c)
		}
		c.rename("logits_adv", Adversarial)
	},
}

// rename gives a column its name in the product, as a matrix of two dimensions.
func (c *goldenCase) rename(from, to string) {
	flat := func(m map[string]any) {
		v, ok := m[from].([]any)
		if !ok {
			return
		}
		delete(m, from)
		for len(v) > 0 {
			row, ok := v[0].([]any)
			if !ok || len(row) == 0 {
				break
			}
			if _, deep := row[0].([]any); !deep {
				break
			}
			var rows []any
			for _, r := range v {
				rows = append(rows, r.([]any)...)
			}
			v = rows
		}
		if len(list(v)) == 0 {
			v = []any{}
		}
		m[to] = v
	}
	flat(c.Inputs)
	flat(c.Expect.Grad)
}

// flatten turns lists, a row each, into examples that have the number of their list in a
// column. A target below 0 says that there is no such item.
func (c *goldenCase) flatten(by, target string, others ...string) {
	there := c.Inputs[target].([]any)
	column := func(m map[string]any, name string) {
		if _, ok := m[name]; !ok {
			return
		}
		out := []any{}
		for i, row := range m[name].([]any) {
			for j, x := range row.([]any) {
				if there[i].([]any)[j].(float64) >= 0 {
					out = append(out, x)
				}
			}
		}
		m[name] = out
	}
	ids := []any{}
	for i, row := range there {
		for _, x := range row.([]any) {
			if x.(float64) >= 0 {
				ids = append(ids, float64(i))
			}
		}
	}
	for _, name := range append(others, target) {
		column(c.Inputs, name)
		column(c.Expect.Grad, name)
	}
	c.Inputs[by] = ids
}

// testAttack makes the adversarial copies of a case, for the small model that it describes,
// and gives the case its scores.
func testAttack(t *testing.T, name string, c *goldenCase) {
	l, err := New(Config{Rule: name})
	if err != nil {
		t.Fatal(err)
	}
	single := func(v any) (out []float32) {
		for _, x := range list(v) {
			out = append(out, float32(x))
		}
		return out
	}
	x, moved := single(c.Inputs["x"]), single(c.Inputs["delta0"])
	rows, cols, plain := matrix(c.Inputs["x"])
	var labels []int
	for _, y := range list(c.Inputs["labels"]) {
		labels = append(labels, int(y))
	}
	model := func(t *tape.Tape, x tape.Value) tape.Value {
		layer := func(x tape.Value, n string) tape.Value {
			out, in, w := matrix(c.Inputs["weight"+n])
			return x.Dot(t.Matrix(out, in, w).T()).Add(t.Matrix(1, out, list(c.Inputs["bias"+n])))
		}
		if _, deep := c.Inputs["weight1"]; deep {
			return layer(layer(x, "1").Tanh(), "2")
		}
		return layer(x, "")
	}
	climb(x, moved, make([]float32, len(x)), c.Inputs["eps"].(float64), c.Inputs["step"].(float64), int(c.Inputs["iterations"].(float64)), func(g []float32) {
		var tp tape.Tape
		wide := make([]float64, len(moved))
		for i, v := range moved {
			wide[i] = float64(v)
		}
		at := tp.Matrix(rows, cols, wide)
		z := model(&tp, tp.Matrix(rows, cols, plain))
		far := model(&tp, at)
		l.Begin(labels)
		l.Column("logits", rows, z.Cols(), z.Data())
		l.Column(Adversarial, rows, z.Cols(), far.Data())
		by := tp.Matrix(rows, z.Cols(), l.Climb())
		for i, d := range tape.Grad(nil, far.Mul(by).Sum(), at)[0].Data() {
			g[i] = float32(d)
		}
	})
	for i, want := range list(c.Expect.XAdv) {
		if math.Abs(float64(moved[i])-want) > 1e-5 {
			t.Fatalf("feature %d was moved to %v, want %v", i, moved[i], want)
		}
	}
	for name, x := range map[string][]float64{"logits": plain, "logits_adv": list(c.Expect.XAdv)} {
		var tp tape.Tape
		z := model(&tp, tp.Matrix(rows, cols, x))
		scores := []any{}
		for i := range rows {
			var row []any
			for _, v := range z.Data()[i*z.Cols() : (i+1)*z.Cols()] {
				row = append(row, v)
			}
			scores = append(scores, row)
		}
		c.Inputs[name] = scores
	}
}
