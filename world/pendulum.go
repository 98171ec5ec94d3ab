package world

import (
	"math"

	"tributary/internal/base/rng"
	"tributary/optim"
)

func init() {
	RegisterGame(Def{
		Name:  "pendulum",
		Doc:   "Pendulum-v1: swing a pendulum up and hold it for 200 moves; an action of ±1 is the full torque",
		Games: 8, Steps: 256, Epochs: 5,
		Settings: []string{"world.hyper.scale=0.1", "objective.hyper.gamma=0.9"},
	}, pendulum)
}

// pendulum has the state angle from upright, angular speed.
func pendulum(optim.Values) Game {
	const tick = 0.05
	return Game{State: 2, Inputs: 3, Limit: 200, Fixed: true,
		Start:   func(s []float64, k rng.Key, _ int) { s[0], s[1] = math.Pi*(2*k.Float64(0)-1), 2*k.Float64(1)-1 },
		Observe: func(s []float64, x []float32) { narrow(x, []float64{math.Cos(s[0]), math.Sin(s[0]), s[1]}) },
		Move: func(s []float64, action float64, _ rng.Key) (float64, bool) {
			torque, angle := 2*within(action, 1), math.Remainder(s[0], 2*math.Pi)
			cost := angle*angle + 0.1*s[1]*s[1] + 0.001*torque*torque
			s[1] = within(s[1]+(15*math.Sin(s[0])+3*torque)*tick, 8)
			s[0] += tick * s[1]
			return -cost, false
		},
		Draw: func(s []float64) []Stroke {
			return []Stroke{{0, 0, -0.8 * math.Sin(s[0]), 0.8 * math.Cos(s[0]), 0.12, true}, {Width: 0.06}}
		},
	}
}

func within(x, bound float64) float64 { return min(max(x, -bound), bound) }
