package main

import "tributary/internal/builtin/search"

func init() {
	search.Register(search.Method{Name: "climb", Doc: "tries a point near the best one so far.",
		Next: func(q *search.Request) []float64 {
			x := q.Draw(0) // a number in [0, 1] for each field
			if best := search.Best(q.Answers); best >= 0 {
				for d, at := range q.Answers[best].At {
					x[d] = at + (x[d]-at)/4
				}
			}
			return x
		}})
}
