package optim

import (
	"fmt"
	"math"
	"slices"

	"tributary/internal/base/vec"
)

func init() {
	Register(Def{
		Name:  "optex",
		Doc:   "gradient descent that takes further steps between two pushes, along gradients predicted from earlier ones",
		Paper: "Shu et al., 2024, arXiv:2402.11427; youyve/OptEx optex_jax/OptEx_JAX.py",
		Formula: `From the latest pairs (x_i, g_i) of a point and its gradient, history of them, a Gaussian process predicts the gradient at p, 0 before there are two:

    μ(p) = Σ_i g_i·[(K + noise·1)⁻¹·k(p)]_i,  k_i(p) = (1 + r + r²/3)·exp(−r),  r = √5·|p − x_i|/length,  K_ij = k_i(x_j)

where length is length_scale times the mean of √|x_i| (normalize). An update with the gradient g at the parameters p takes points steps, of which one is true:

    w = p − lr·g;  p ← w;  points − 1 times p ← p − lr·μ(p)

w is evaluated and served.`,
		Differs: []string{
			"The paper has the gradients at all points of a chain taken side by side, each by a worker. Here all ranks take that at the last one. With evaluate all an update goes to each point, the paper's results come out, and nothing is gained. examples/numpy/optex.py takes them in parallel.",
			"The base optimizer is plain gradient descent.",
			"Memory and time per parameter grow with history: it is for small models.",
		},
		Hypers: []Hyper{
			rate(0.1),
			count("points", 4, 1, 64, "steps per update, the true one among them"),
			count("history", 10, 2, 64, "pairs that are remembered, two slots each"),
			number("length_scale", 1, 1e-9, inf, "distance over which gradients are alike"),
			number("noise", 0.001, 1e-9, inf, "added to the diagonal of K"),
			flag("normalize", true, "measure distances in the mean of √|x_i|"),
			word("evaluate", "last", []string{"last", "all"}, "which points workers take gradients at"),
		},
		New32: newOptEx[float32],
		New64: newOptEx[float64],
	})
}

// optEx is OptEx, by the formula above. Slots are the iterate, then the points and the
// gradients, each a ring. Pass 0 adds up the distances between all points, the others each
// take a predicted step; scratch has the point where it begins.
//
// Out may be W; other overlaps are not allowed. A NaN or Inf in g reaches all parameters.
// Nothing allocates after the first step.
type optEx[T Float] struct {
	spec          Spec
	all           bool
	points, ring  int
	history       int
	length, noise float64
	normalize     bool
}

func newOptEx[T Float](v Values) (Rule[T], error) {
	r := &optEx[T]{all: v.String("evaluate") == "all", points: v.Int("points"), history: v.Int("history"),
		length: v.Float("length_scale"), noise: v.Float("noise"), normalize: v.Bool("normalize")}
	chain := r.points - 1
	if r.ring = r.history; r.all { // the chain goes on from what there was before it
		r.ring, chain = r.history+r.points, 1
	}
	slots := []Slot{{Name: "w", FromParams: true}}
	for _, name := range []string{"x", "g"} {
		for i := range r.ring {
			slots = append(slots, Slot{Name: fmt.Sprint(name, i)})
		}
	}
	r.spec = elementWise("optex", slots...)
	r.spec.Eval = "w"
	passes := []Pass{{Scratch: 1, Reduce: []Reduction{{Name: "distances", Op: Sum, Over: Model, Width: triangle(r.ring) + r.ring}}}}
	for range chain {
		passes = append(passes, Pass{Reduce: []Reduction{{Name: "distances", Op: Sum, Over: Model, Width: r.ring}}})
	}
	passes[len(passes)-1].Reduce = nil
	if chain == 0 {
		passes = []Pass{{Scratch: 1}}
	}
	r.spec.Phases[0].Passes = passes
	return r, nil
}

// Spec returns the description of the update rule.
func (r *optEx[T]) Spec() *Spec { return &r.spec }

// at is the place of update t in its chain, and the pairs that its prediction knows: numbers
// lo to hi−1, from 0.
func (r *optEx[T]) at(t uint64) (place, lo, hi int) {
	hi = int(t)
	if r.all {
		place = int((t - 1) % uint64(r.points))
		hi = int(t) - 1 - place
	}
	return place, max(0, hi-r.history), hi
}

// Prepare implements [Rule]: the weights of the gradients in the coming step, behind the rate.
func (r *optEx[T]) Prepare(pass int, k *Step) {
	n := r.ring
	k.Coef = slices.Grow(k.Coef[:0], 1+n+triangle(n))[:1+n]
	clear(k.Coef)
	k.Coef[0] = k.LR
	place, lo, hi := r.at(k.T)
	if pass == 0 || hi-lo < 2 || r.all && place == r.points-1 {
		return
	}
	between, to := k.Reduced[0][0], k.Reduced[pass-1][0]
	r.predict(lo, hi, between, to[len(to)-n:], k.Coef[1:1+n], k.Coef[1+n:1+n+triangle(n)])
}

// triangle is how many numbers the lower half of an n×n matrix has.
func triangle(n int) int { return n * (n + 1) / 2 }

// pair is where the distance between the points in places i and j is, behind those to 0.
func (r *optEx[T]) pair(i, j int) int { return r.ring + triangle(max(i, j)-1) + min(i, j) }

// predict overwrites weights with those of the gradients, of which it knows numbers lo to
// hi−1. between are the squares of the distances between all points, to those to the point in
// question; k has room for K.
func (r *optEx[T]) predict(lo, hi int, between, to, weights, k []float64) {
	n, length := hi-lo, r.length
	if r.normalize {
		sum := 0.0
		for i := lo; i < hi; i++ {
			sum += math.Sqrt(math.Sqrt(between[i%r.ring]))
		}
		if sum > 0 {
			length = float64(length * (sum / float64(n)))
		}
	}
	for i := range n {
		at := (lo + i) % r.ring
		for j := range i {
			k[triangle(i)+j] = matern(between[r.pair(at, (lo+j)%r.ring)], length)
		}
		k[triangle(i)+i] = 1 + r.noise
		weights[at] = matern(to[at], length)
	}
	solvePositive(k, n, func(i int) *float64 { return &weights[(lo+i)%r.ring] })
}

// matern is how alike gradients are at points whose distance has that square.
func matern(square, length float64) float64 {
	d := math.Sqrt(float64(5*square)) / length
	return float64((1 + d + float64(d*d)/3) * exp(-d))
}

// solvePositive overwrites b with a⁻¹·b for the lower half of a positive definite n×n matrix,
// row by row, which becomes its factor. If rounding spoils it, b is 0.
func solvePositive(a []float64, n int, b func(i int) *float64) {
	for i := range n {
		row := a[triangle(i):]
		for j := range i + 1 {
			sum, other := row[j], a[triangle(j):]
			for l := range j {
				sum -= float64(row[l] * other[l])
			}
			if j < i {
				row[j] = sum / other[j]
				continue
			}
			if !(sum > 0) {
				for i := range n {
					*b(i) = 0
				}
				return
			}
			row[i] = math.Sqrt(sum)
		}
	}
	for i := range n {
		x := *b(i)
		for j := range i {
			x -= float64(a[triangle(i)+j] * *b(j))
		}
		*b(i) = x / a[triangle(i)+i]
	}
	for i := n - 1; i >= 0; i-- {
		x := *b(i)
		for j := i + 1; j < n; j++ {
			x -= float64(a[triangle(j)+i] * *b(j))
		}
		*b(i) = x / a[triangle(i)+i]
	}
}

// Apply runs one pass of OptEx, which extends a gradient step by steps along gradients predicted from recent points.
// Earlier passes sum the distances to those points, and the last records the current point and writes the result to
// s.Out.
func (r *optEx[T]) Apply(pass int, k *Step, s *Span[T]) {
	w, g, p := s.W, s.G[Grad], s.Scratch[0]
	n := len(w)
	checkLen(n, len(g), len(p))
	for _, slot := range s.Slots {
		checkLen(n, len(slot))
	}
	x, gs := s.Slots[1:1+r.ring], s.Slots[1+r.ring:]
	now, lr := int(k.T-1)%r.ring, finite[T](k.Coef[0])
	place, _, _ := r.at(k.T)
	true1 := !r.all || place == r.points-1 // else the step is a predicted one
	point := func(i int) []T {
		if i == now {
			return w
		}
		return x[i]
	}
	if pass == 0 {
		if copy(p, w); true1 {
			vec.SubScaled(p, w, lr, g)
		}
	} else {
		for i, f := range k.Coef[1 : 1+r.ring] {
			if gi := gs[i]; f != 0 {
				if i == now {
					gi = g
				}
				vec.SubScaled(p, p, finite[T](float64(k.Coef[0]*f)), gi)
			}
		}
	}
	if pass < len(r.spec.Phases[0].Passes)-1 {
		var buf [tile]T
		sums := s.Sums[0]
		for lo := 0; lo < n; lo += tile {
			hi := min(lo+tile, n)
			d := buf[:hi-lo]
			for i := range r.ring {
				xi := point(i)[lo:hi]
				if pass == 0 {
					sums[i] += vec.Dot(xi, xi)
					for j := range i {
						vec.Sub(d, xi, point(j)[lo:hi])
						sums[r.pair(i, j)] += vec.Dot(d, d)
					}
				}
				vec.Sub(d, p[lo:hi], xi)
				sums[len(sums)-r.ring+i] += vec.Dot(d, d)
			}
		}
		return
	}
	checkLen(n, len(s.Out))
	if true1 {
		vec.SubScaled(s.Slots[0], w, lr, g)
	}
	copy(x[now], w)
	copy(gs[now], g)
	copy(s.Out, p)
}
