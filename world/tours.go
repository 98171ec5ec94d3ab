package world

import (
	"math"

	"tributary/internal/base/rng"
	"tributary/optim"
)

func init() {
	RegisterGame(Def{
		Name:   "tours",
		Doc:    "the travelling salesman in the unit square: action k goes to the k-th nearest unvisited city; the return is minus the length",
		Hypers: []optim.Hyper{{Name: "cities", Default: 10, Min: 3, Max: 50, Doc: "of a tour, which takes one move fewer"}},
		Games:  128, Steps: 9, Epochs: 4,
		Settings: []string{"objective=rl4co"},
	}, tours)
}

// tour is a state of tours: the moves made, then the cities' coordinates. The visited ones come
// first, in their order, and the others by their distance from the last of those.
type tour []float64

func (s tour) cities() int            { return len(s) / 2 }
func (s tour) here() int              { return int(s[0]) }
func (s tour) city(i int) *[2]float64 { return (*[2]float64)(s[1+2*i:]) }
func (s tour) swap(i, j int)          { *s.city(i), *s.city(j) = *s.city(j), *s.city(i) }

func (s tour) distance(i, j int) float64 {
	a, b := s.city(i), s.city(j)
	return math.Sqrt((a[0]-b[0])*(a[0]-b[0]) + (a[1]-b[1])*(a[1]-b[1]))
}

// visit makes city i the current one and sorts the rest.
func (s tour) visit(i int) {
	here := s.here()
	s.swap(here, i)
	for k := here + 2; k < s.cities(); k++ {
		for j := k; j > here+1 && s.distance(here, j) < s.distance(here, j-1); j-- {
			s.swap(j, j-1)
		}
	}
}

// observe says of each unvisited city how far it is from here, from home and, on average,
// from the unvisited ones.
func (s tour) observe(x []float32) {
	first := s.here() + 1
	for i := first; i < s.cities(); i++ {
		others := 0.0
		for j := first; j < s.cities(); j++ {
			others += s.distance(i, j)
		}
		narrow(x[3*(i-first):], []float64{s.distance(i, s.here()), s.distance(i, 0), others / float64(s.cities()-first)})
	}
}

func (s tour) draw() (all []Stroke) {
	line := func(i, j int, width float64) {
		a, b := s.city(i), s.city(j)
		all = append(all, Stroke{1.8*a[0] - 0.9, 1.8*a[1] - 0.9, 1.8*b[0] - 0.9, 1.8*b[1] - 0.9, width, i != j})
	}
	for i := range s.cities() {
		if i < s.here() || s.here() == s.cities()-1 {
			line(i, (i+1)%s.cities(), 0.025)
		}
		line(i, i, 0.07)
	}
	return all
}

// tours lets the members of a group start from different cities of one map.
func tours(v optim.Values) Game {
	n := v.Int("cities")
	return Game{State: 1 + 2*n, Inputs: 3 * (n - 1), Actions: n - 1, Limit: n - 1, Fixed: true, Tests: 200,
		Start: func(s []float64, k rng.Key, member int) {
			for i := range 2 * n {
				s[1+i] = k.Float64(uint64(i))
			}
			tour(s).visit(member % n)
		},
		Observe: func(s []float64, x []float32) { tour(s).observe(x) },
		Allowed: func(s []float64) int { return n - 1 - tour(s).here() },
		Move: func(state []float64, action float64, _ rng.Key) (float64, bool) {
			s := tour(state)
			s[0]++
			s.visit(min(s.here()+int(action), n-1))
			length := s.distance(s.here()-1, s.here())
			if s.here() < n-1 {
				return -length, false
			}
			return -length - s.distance(n-1, 0), true
		},
		Draw: func(s []float64) []Stroke { return tour(s).draw() },
	}
}
