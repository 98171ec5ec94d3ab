package decide

import (
	"math"

	"gonum.org/v1/gonum/floats"
	"gonum.org/v1/gonum/mat"

	"tributary/internal/test/golden"
	"tributary/layout"
	"tributary/objective"
	"tributary/optim"
)

// inBall returns an update rule over one vector, on two shards, and what takes a step of it.
func inBall(name string, hyper map[string]any, radius float64, x []float64) (*optim.Runner[float64], func(rate float64, grad []float64)) {
	rule := must(optim.New[float64](name, hyper))
	if radius > 0 {
		rule = must(optim.Project(rule, optim.Set{Kind: optim.Ball, Radius: radius}))
	}
	r := optim.NewRunner(rule, must(layout.New([]layout.Tensor{{Name: "x", Shape: []int{len(x)}}}, 3)), x, optim.RunnerOptions{Shards: 2})
	return r, func(rate float64, grad []float64) {
		r.Step(optim.Input[float64]{LR: rate, G: [optim.NumRoles][]float64{optim.Grad: grad}})
	}
}

func optimistic(c *golden.Case) {
	in := c.Inputs
	hyper := map[string]any{"mode": in["mode"], "diameter": in.Float("D"), "bound": in.Float("G"), "delta": in["delta"], "lambda": max(in.Float("lambda"), 1e-9)}
	if in.Text("mode") == "exp_concave" {
		hyper["alpha"] = in.Float("alpha")
	}
	r, step := inBall("optimistic", hyper, in.Float("R"), in.Flat("x0"))
	for _, s := range c.Steps {
		step(1, s.Inputs.Flat("grad"))
		c.Near(s.Expect, "x", r.Params())
		c.Near(s.Expect, "x_hat", r.Slot("z"))
	}
}

// programs are the margins and features of each example, and zero weights.
func programs(in golden.Values) (m []*mat.Dense, z [][]float64, theta *mat.Dense) {
	a, z := rows(in, "A"), rows(in, "z")
	for _, basis := range golden.Get[[][]int](in, "basic") {
		m = append(m, must(Margins(mat.NewDense(len(a), len(a[0]), in.Flat("A")), basis)))
	}
	return m, z, mat.NewDense(len(a[0]), len(z[0]), nil)
}

// hinge is the objective optimality_margin of a linear model.
func hinge(theta []float64, m *mat.Dense, z []float64) (float64, []float64) {
	var costs mat.VecDense
	var grad mat.Dense
	features, l := mat.NewVecDense(len(z), z), must(objective.New(objective.Config{Rule: "optimality_margin"}))
	l.Loss = golden.Recorded(l.Name, l.Loss)
	costs.MulVec(mat.NewDense(len(theta)/len(z), len(z), theta), features)
	l.Column("logits", 1, costs.Len(), costs.RawVector().Data)
	l.Column(objective.ReducedCosts, 1, len(m.RawMatrix().Data), m.RawMatrix().Data)
	value, by := l.Take("logits")
	grad.Outer(1, mat.NewVecDense(costs.Len(), by[0].Data()), features)
	return value, grad.RawMatrix().Data
}

func marginOnline(c *golden.Case) {
	m, z, theta := programs(c.Inputs)
	r, step := inBall("sgd", nil, c.Inputs.Float("radius"), theta.RawMatrix().Data)
	for i, s := range c.Steps {
		if c.Inputs.Has("margin") {
			Perceptron(theta, m[i], z[i], c.Inputs.Float("margin"))
			c.NearFlat(s.Expect, "theta", theta.RawMatrix().Data)
			continue
		}
		value, grad := hinge(r.Params(), m[i], z[i])
		step(c.Inputs.Float("step")/math.Sqrt(float64(len(z))), grad)
		c.Near(s.Expect, "hinge", value)
		c.NearFlat(s.Expect, "theta", r.Params())
	}
}

// The file has a solver's optimum: the objective has its value there, and sgd with weight decay
// comes within a percent of it.
func marginOffline(c *golden.Case) {
	m, z, start := programs(c.Inputs)
	lambda := c.Inputs.Float("lambda")
	all := func(theta []float64) (float64, []float64) {
		sum, grad := lambda/2*floats.Dot(theta, theta), make([]float64, len(theta))
		for i := range z {
			value, g := hinge(theta, m[i], z[i])
			sum += value / float64(len(z))
			floats.AddScaled(grad, 1/float64(len(z)), g)
		}
		return sum, grad
	}
	optimum, _ := all(c.Expect.Flat("theta"))
	c.Near(c.Expect, "objective", optimum)
	r, step := inBall("sgd", map[string]any{"weight_decay": lambda}, 0, start.RawMatrix().Data)
	for t := range 5000 {
		value, grad := all(r.Params())
		if value < 1.01*optimum {
			return
		}
		step(1/(lambda*float64(t+1)), grad)
	}
	c.Error("sgd does not reach the optimum")
}
