package dataset

import "tributary/internal/base/rng"

// applicants is a synthetic data set of job applicants from two groups. An applicant's last job depends more on the
// group than on skill, and past decisions favored one group. Each applicant has a counterpart in the other group, with
// a job typical of that group.
var applicants = recipe{
	name: "applicants", dim: 7, classes: []string{"refused", "accepted"}, n: 5000,
	beside: []Beside{{Name: "group", Width: 1}, copies("counterpart", 1)},
	example: func(_ int, k rng.Key) ([]float64, int, [][]float64) {
		group, skill := k.IntN(0, 2), uniform(k.WithString("skill"), 3)
		as := func(group int, k rng.Key) []float64 {
			x := append([]float64{float64(group), 0, 0, 0}, skill...)
			job := group // 0, 1 or 2
			if k.Float64(0) < 0.4 {
				job = k.IntN(1, 3)
			}
			x[1+job] = 1
			return x
		}
		merit := skill[0] + skill[1] + float64(0.3*float64(group)) + float64(0.2*k.Normal(1))
		class := 0
		if merit > 1.15 {
			class = 1
		}
		return as(group, k.WithString("job")), class, [][]float64{{float64(group)}, as(1-group, k.WithString("other job"))}
	},
}
