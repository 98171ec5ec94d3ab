package faults

import (
	"errors"
	"time"

	"tributary/internal/client"
	"tributary/optim"
)

// drawPrefixes lets the workers of half of the plans push the start of a gradient before they have the rest.
func (p *Plan) drawPrefixes(d *dice) { p.Prefixes = d.chance(0.5) }

// prepare computes a rank's contribution to the current work, and moves it to the memory from which it is sent.
func (x *worker) prepare(rank int, state []byte) client.Contribution {
	c := x.contribution(rank, state)
	if p := &x.w.plan; x.gaveUp || p.fails(x.begun.timeline, c.Version) || p.isBroken(x.begun.timeline, x.todo.Client(rank)) ||
		p.failsAttempt(x.todo.Client(rank), c.Step, x.begun.try) {
		dropUpdate(&c)
	}
	x.followExternal(&c)
	addBeside(&c, x.beside)
	x.addRows(&c)
	x.lay(&c)
	return c
}

// pushPrefixes pushes a random-length start of each gradient if the plan says so. x.compute later pushes the rest.
func (x *worker) pushPrefixes() {
	w := x.w
	if !w.plan.Prefixes || !x.session.Plan().Prefixes || w.plan.Rule == optim.External && x.todo.Phase > 0 {
		x.begunWith = nil
		x.compute()
		return
	}
	x.look(x.todo.Params)
	x.begunWith = map[int]client.Contribution{}
	for _, rank := range x.todo.Ranks {
		state := x.states[rank]
		if x.todo.Step == 0 {
			state = nil
		}
		c := x.prepare(rank, state)
		x.begunWith[rank] = c
		outs, err := x.session.PushPrefix(w.plan.withBody(c), w.intn(w.longestPrefix(&c)+1), x.clock())
		if err != nil && !errors.Is(err, client.ErrNotMine) {
			w.fail("%s: %v", x.name, err)
			return
		}
		if len(outs) > 0 {
			w.prefixes++
			w.audit.pushed(x, &c)
		}
		if x.do(outs); !x.up {
			return
		}
	}
	x.after(w.between(time.Millisecond, 200*time.Millisecond), x.orHang(x.compute))
}
