package gossip

import (
	"math/rand/v2"
	"net/netip"

	"github.com/hashicorp/memberlist"
	"golang.org/x/sync/errgroup"
)

// atOnce is how many addresses are tried at the same time. Where nobody answers,
// each takes a second.
const atOnce = 16

// join contacts the known addresses at which it sees nobody. kerr is why some of
// them are not known.
func (m *Member) join(list *memberlist.Memberlist, known []netip.AddrPort, kerr error) {
	nodes := m.table.nodes()
	seen := map[netip.AddrPort]bool{m.at: true}
	for _, n := range nodes {
		if n.State == Alive {
			seen[n.Addr] = true
		}
	}
	var g errgroup.Group
	g.SetLimit(atOnce)
	if a, ok := m.lost(nodes); ok && !seen[a] {
		seen[a] = true
		g.Go(func() error {
			list.Join([]string{a.String()}) // it is most likely as dead as before
			return nil
		})
	}
	for _, a := range known {
		if seen[a] {
			continue
		}
		g.Go(func() error {
			if _, err := list.Join([]string{a.String()}); err != nil {
				return explain(a, err)
			}
			return nil
		})
	}
	err := g.Wait()
	if err == nil {
		err = kerr
	}
	if err == nil || list.NumMembers() > 1 { // those bring it together with the rest
		m.alone.Store(nil)
		return
	}
	if m.alone.Swap(&err) == nil {
		m.log.Warn("alone in the cluster so far", "err", err)
	}
}

// lost picks one of the dead. If the network was cut, each side takes the other
// for dead and soon forgets it; and the member that all were told to join may be gone
// for good. Without a key there is only this machine, whose ports soon belong to
// others.
func (m *Member) lost(nodes []Node) (netip.AddrPort, bool) {
	var dead []netip.AddrPort
	for _, n := range nodes {
		if n.State == Dead {
			dead = append(dead, n.Addr)
		}
	}
	if len(dead) == 0 || len(m.opts.Key) == 0 {
		return netip.AddrPort{}, false
	}
	return dead[rand.IntN(len(dead))], true
}
