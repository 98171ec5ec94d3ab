package search

func init() {
	Register(Method{Name: "random", Doc: "draws every trial independently, evenly over the ranges.",
		Paper: "Bergstra and Bengio, \"Random Search for Hyper-Parameter Optimization\", JMLR 2012",
		Next:  func(q *Request) []float64 { return q.Draw(0) }})
}
