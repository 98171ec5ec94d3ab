package faults

import (
	"slices"

	"tributary/internal/core/ledger"
)

// clientStates tracks the local state that each client pushes with its update, in jobs whose steps may commit without
// some clients. The valid state is the one pushed with the last included update. Without rounds, each rank is a client.
type clientStates struct {
	pushed map[clientOf]string
	kept   map[int][]keptState // by client, oldest first
}

type clientOf struct {
	client int
	by     ledger.Member
}

// keptState is a client's state before a step. It remains valid until a later step includes the client's update.
type keptState struct {
	step  uint64
	state string
}

// decided updates the states when a round commits or the job is rolled back.
func (c *clientStates) decided(led *ledger.State, d *ledger.Decision) {
	switch d.Kind {
	case ledger.Close:
		for rank, m := range d.Ranks {
			client := rank
			if led.Round != nil {
				client = led.Round.Client(rank)
			}
			if m.Worker != "" {
				c.kept[client] = append(c.kept[client], keptState{d.Step + 1, c.pushed[clientOf{client, m}]})
			}
		}
	case ledger.Begin:
		for client, kept := range c.kept {
			c.kept[client] = slices.DeleteFunc(kept, func(k keptState) bool { return k.step > d.Step })
		}
	}
}

// before returns a client's state before a step, or "" if no earlier round has included an update of the client.
func (c *clientStates) before(client int, step uint64) string {
	for _, k := range slices.Backward(c.kept[client]) {
		if k.step <= step {
			return k.state
		}
	}
	return ""
}
