package world

import (
	"math"

	"tributary/internal/base/rng"
	"tributary/optim"
)

func init() {
	RegisterGame(Def{
		Name:   "cartpole",
		Doc:    "CartPole-v1: push a cart left or right to balance a pole; reward 1 a move, up to 500",
		Hypers: []optim.Hyper{{Name: "agents", Default: 1, Min: 1, Max: 64, Doc: "carts of a team, whose episode ends when one pole falls"}},
		Games:  8, Steps: 128, Epochs: 20,
		Settings: []string{"world.hyper.scale=0.05"},
	}, cartpole)
}

// cartpole has the state position, speed, angle, angular speed.
func cartpole(v optim.Values) Game {
	const tick, track, tilt = 0.02, 2.4, 12 * math.Pi / 180
	return Game{State: 4, Inputs: 4, Actions: 2, Limit: 500, Team: v.Int("agents"),
		Start: func(s []float64, k rng.Key, _ int) {
			for i := range s {
				s[i] = 0.1*k.Float64(uint64(i)) - 0.05
			}
		},
		Move: func(s []float64, action float64, _ rng.Key) (float64, bool) {
			sin, cos := math.Sincos(s[2])
			push := (20*action - 10 + 0.05*(s[3]*s[3])*sin) / 1.1
			turn := (9.8*sin - cos*push) / (0.5 * (4.0/3 - 0.1*(cos*cos)/1.1))
			s[0], s[1] = s[0]+tick*s[1], s[1]+tick*(push-0.05*turn*cos/1.1)
			s[2], s[3] = s[2]+tick*s[3], s[3]+tick*turn
			return 1, math.Abs(s[0]) > track || math.Abs(s[2]) > tilt
		},
		Draw: func(s []float64) []Stroke {
			x := s[0] / 2
			sin, cos := math.Sincos(s[2])
			return []Stroke{{-track / 2, -0.6, track / 2, -0.6, 0.02, false}, {x - 0.12, -0.5, x + 0.12, -0.5, 0.18, false}, {x, -0.45, x + sin, cos - 0.45, 0.06, true}}
		},
	}
}
