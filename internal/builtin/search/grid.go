package search

func init() {
	Register(Method{Name: "grid", Doc: "tries all values of lists with evenly spaced points of ranges, as many as the trials allow; those left over are drawn at random.",
		WholeSteps: true,
		Next: func(q *Request) []float64 {
			sizes, rest := q.grid(), q.Number
			x := make([]float64, len(sizes))
			for d, n := range sizes {
				if x[d] = (float64(rest%n) + 0.5) / float64(n); n > 1 && q.Config.Over[d].Values == nil {
					x[d] = float64(rest%n) / float64(n-1)
				}
				rest /= n
			}
			if rest > 0 {
				return q.Draw(0)
			}
			return x
		}})
}

// grid is the number of points of each field. Ranges get one more in turn while all fit.
func (c *Config) grid() []int {
	sizes, all := make([]int, len(c.Over)), 1
	for d := range sizes {
		sizes[d] = max(1, len(c.Over[d].Values))
		all = min(all*sizes[d], c.Trials+1)
	}
	for grew := true; grew; {
		grew = false
		for d, n := range sizes {
			if c.Over[d].Values == nil && (c.Version == 0 || float64(n) < c.Over[d].count()) && all+all/n <= c.Trials {
				sizes[d], all, grew = n+1, all+all/n, true
			}
		}
	}
	return sizes
}
