package machines

import "slices"

// relay is the part of a launcher with a broker that passes the states of all launchers on. It grants each place to one
// of the launchers that are connected for it.
type relay struct {
	claims [][]*claim // by place; the first one is granted
	told   View       // what the launchers have been sent
}

// claim is a connected launcher.
type claim struct {
	link  *link
	state State
	vote  vote // the last one that it was sent
}

func newRelay(size int) relay { return relay{claims: make([][]*claim, size), told: make(View, size)} }

// report records the state of the launcher at the other end of l.
func (r *relay) report(l *link, s State) {
	claims := r.claims[l.place]
	if i := slices.IndexFunc(claims, func(c *claim) bool { return c.link == l }); i >= 0 {
		claims[i].state = s
	} else {
		claims = append(claims, &claim{link: l, state: s})
	}
	slices.SortStableFunc(claims, func(a, b *claim) int { return b.state.compare(a.state) })
	r.claims[l.place] = claims
}

// dismiss disconnects all launchers. They have expected a broker on this machine, but the run has fewer brokers.
func (r *relay) dismiss(n *links) {
	for _, c := range slices.Concat(r.claims...) {
		if !c.link.closed {
			n.close(c.link)
		}
	}
}

// publish sends the connected launchers what has changed. It disconnects those that were replaced, and their next
// handshake tells them so.
func (r *relay) publish(n *links, known holders) {
	changes := map[int]State{}
	for place, claims := range r.claims {
		for _, c := range claims {
			if !c.link.closed && known.replaced(place, c.state) {
				n.close(c.link)
			}
		}
		r.claims[place] = slices.DeleteFunc(claims, func(c *claim) bool { return c.link.closed })
		var s State
		if len(r.claims[place]) > 0 {
			s = r.claims[place][0].state
		}
		if s.compare(r.told[place]) != 0 {
			r.told[place] = s
			changes[place] = s
		}
	}
	for _, claims := range r.claims {
		for _, c := range claims {
			r.answer(n, c, c.voteBehind(claims[0]), changes)
		}
	}
}

func (r *relay) answer(n *links, c *claim, v vote, changes map[int]State) {
	if c.vote == "" {
		changes = map[int]State{}
		for _, place := range r.told.Where(State.isPresent) {
			changes[place] = r.told[place]
		}
	}
	if len(changes) > 0 || v != c.vote {
		c.vote = v
		n.send(c.link, message{States: changes, Vote: v})
	}
}

// voteBehind returns the vote for a claim, given the first claim to the same place.
func (c *claim) voteBehind(first *claim) vote {
	switch {
	case c.state.Started == first.state.Started: // It may have connected again before its old link has expired.
		return granted
	case first.link.heard < c.link.opened+pingEvery, first.state.In(Leaving, Closing), first.state.Departs:
		return deferred
	}
	return denied
}
