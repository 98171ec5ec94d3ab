package gossip

import (
	"math/rand/v2"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"
	"golang.org/x/sync/errgroup"
)

// maxParallelJoins is the number of addresses that are tried concurrently. An unresponsive address takes a second.
const maxParallelJoins = 16

// join contacts each address in known at which no live member is listed, and records why the member is alone if all
// attempts fail. kerr is the error, if any, from resolving those addresses.
func (m *Member) join(list *memberlist.Memberlist, known []netip.AddrPort, kerr error) {
	nodes := m.table.nodes()
	seen := map[netip.AddrPort]bool{m.at: true}
	for _, n := range nodes {
		if n.State == Alive {
			seen[n.Addr] = true
		}
	}
	var g errgroup.Group
	g.SetLimit(maxParallelJoins)
	if a, ok := m.lost(nodes); ok && !seen[a] {
		seen[a] = true
		g.Go(func() error {
			list.Join([]string{a.String()}) // it is probably still dead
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
	if err == nil || list.NumMembers() > 1 { // any peer connects this member with the rest
		m.alone.Store(nil)
		return
	}
	if m.alone.Swap(&err) == nil {
		m.log.Warn("alone in the cluster so far", "err", err)
	}
}

// syncWithAll exchanges member lists with every live peer, or with those that it reaches within leaveTime. Gossip alone
// sends an update to a few random peers, and so now and then misses one.
func (m *Member) syncWithAll(list *memberlist.Memberlist) {
	deadline := time.Now().Add(leaveTime)
	var g errgroup.Group
	g.SetLimit(maxParallelJoins)
	for _, n := range m.table.nodes() {
		if n.State != Alive || n.Addr == m.at || time.Now().After(deadline) {
			continue
		}
		g.Go(func() error {
			_, err := list.Join([]string{n.Addr.String()})
			return err
		})
	}
	if err := g.Wait(); err != nil {
		m.log.Debug("gossip", "err", err)
	}
}

// lost returns the address of a random dead member to try to rejoin. After a network partition each side considers the
// other dead and soon forgets it, and the seed member may be gone permanently. It returns false if no member is dead,
// or if there is no key: the cluster is then local, and other programs soon reuse its ports.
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
