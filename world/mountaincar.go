package world

import (
	"math"

	"tributary/internal/base/rng"
	"tributary/optim"
)

func init() {
	RegisterGame(Def{
		Name:   "mountaincar",
		Doc:    "MountainCarContinuous: rock a weak car up a hill; reward 100 at the top, less the fuel",
		Hypers: []optim.Hyper{{Name: "repeat", Default: 1, Min: 1, Max: 100, Doc: "ticks that an action is held; with 1, random actions hardly ever reach the top"}},
		Games:  8, Steps: 128, Epochs: 10,
		Settings: []string{"world.hyper={scale: 0.05, repeat: 9}"},
	}, mountainCar)
}

// mountainCar has the state position, speed. It observes the speed as a share of the greatest.
func mountainCar(v optim.Values) Game {
	const wall, goal, edge, fastest = -1.2, 0.45, 0.6, 0.07
	repeat := v.Int("repeat")
	return Game{State: 2, Inputs: 2, Limit: 999 / repeat,
		Start:   func(s []float64, k rng.Key, _ int) { s[0] = 0.2*k.Float64(0) - 0.6 },
		Observe: func(s []float64, x []float32) { narrow(x, []float64{s[0], s[1] / fastest}) },
		Move: func(s []float64, action float64, _ rng.Key) (reward float64, _ bool) {
			for range repeat {
				s[1] = within(s[1]+0.0015*within(action, 1)-0.0025*math.Cos(3*s[0]), fastest)
				if s[0] = min(max(s[0]+s[1], wall), edge); s[0] == wall {
					s[1] = max(s[1], 0)
				}
				if reward -= 0.1 * action * action; s[0] >= goal && s[1] >= 0 {
					return reward + 100, true
				}
			}
			return reward, false
		},
		Draw: func(s []float64) (all []Stroke) {
			over := func(from, to, lift, rise, width float64, accent bool) {
				all = append(all, Stroke{1.5*from + 0.45, 0.6*math.Sin(3*from) + lift, 1.5*to + 0.45, 0.6*math.Sin(3*to) + lift + rise, width, accent})
			}
			for x := wall; x < edge; x += 0.05 {
				over(x, x+0.05, 0, 0, 0.02, false)
			}
			over(goal, goal, 0, 0.3, 0.02, false)
			over(s[0]-0.03, s[0]+0.03, 0.08, 0, 0.12, true)
			return all
		},
	}
}
