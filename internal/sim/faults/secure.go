package faults

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"

	"tributary/comm/wire"
	"tributary/internal/client"
	"tributary/internal/core/aggregate"
	"tributary/internal/core/ledger"
	"tributary/internal/core/mask"
	"tributary/job"
	"tributary/layout"
)

// drawSecureSum gives a secure sum to half of the jobs that have enough registered clients and wait for all of them.
func (p *Plan) drawSecureSum(d *dice) {
	sites := p.Workers + p.Late
	eligible := p.MinAvailable > 0 && sites >= mask.MinSites && !p.Waits.Impatient() && !p.isPrivate() && !p.hasTables()
	if !eligible || !d.chance(0.5) {
		return
	}
	p.Secure, p.Clients, p.Ranks, p.MinAvailable = true, sites, sites, sites
	p.Push, p.Invite, p.RankState = job.F32, 1, false
	merge := []layout.Merge{layout.Mean, layout.Keep}[d.pick(0, 1)]
	for i := range p.Tensors {
		if p.Tensors[i].Buffer {
			p.Tensors[i].Merge = merge
		}
	}
}

// keySource returns the seeded source of a site's key. Process 0 stands for its lasting key.
func (p *Plan) keySource(site, process int) io.Reader {
	return rand.NewChaCha8(sha256.Sum256(fmt.Append(nil, p.Seed, site, process)))
}

// siteKeys returns the files of a site, or nil if the job has no secure sum.
func (p *Plan) siteKeys(site int) *client.SiteKeys {
	if !p.Secure {
		return nil
	}
	keys := &client.SiteKeys{}
	for i := range p.Clients {
		secret, public, _ := mask.NewKey(p.keySource(i, 0)) // The source cannot fail.
		keys.Roster = append(keys.Roster, fmt.Sprintf("worker-%d %s", i+1, public))
		if i == site {
			keys.Key = secret
		}
	}
	return keys
}

// twinAggregation returns the rule with which the audit recomputes the job. A secure sum must have the bits of the same
// job without it, unless it merges buffers.
func (w *world) twinAggregation() aggregate.Rule[float32] {
	merged := func(t layout.Tensor) bool { return t.Buffer && !t.Merge.Fixed() }
	if !w.plan.Secure || slices.ContainsFunc(w.plan.Tensors, merged) {
		return w.pipe.Agg
	}
	plain := *w.pipe.Spec
	plain.SecureSum = job.SecureSum{}
	rule, _ := plain.NewAggregate() // The job has compiled.
	return rule
}

// sentMasked checks a message that a site of a secure sum sends. Every payload must be masked, and no two different
// payloads may share a mask. A payload's last word is a masked zero, which identifies its mask.
func (a *audit) sentMasked(o *client.Out) {
	if !a.w.plan.Secure || len(o.Tail) == 0 {
		return
	}
	if o.H.Encoding != wire.Masked || o.H.Source != 0 || hasPlainWords(o.Tail) {
		a.w.fail("%s sends a plain update in round %d", o.H.Worker, o.H.Step+1)
		return
	}
	if a.masks == nil {
		a.masks = map[string]string{}
	}
	id := string(o.Tail[len(o.Tail)-8:])
	if was, used := a.masks[id]; used && was != string(o.Tail) {
		a.w.fail("%s sends two payloads under one mask in round %d", o.H.Worker, o.H.Step+1)
	}
	a.masks[id] = string(o.Tail)
}

// hasPlainWords reports whether two words of a payload are as small as the simulation's updates in fixed point. One
// masked word in 2²⁵ is that small.
func hasPlainWords(payload []byte) bool {
	small := 0
	for word := range slices.Chunk(payload, 8) {
		if binary.LittleEndian.Uint64(word)+1<<38 < 1<<39 {
			small++
		}
	}
	return small >= 2
}

// hasEverySite checks that a round of a secure sum commits only with the updates of all sites.
func (a *audit) hasEverySite(d *ledger.Decision) {
	if p := &a.w.plan; p.Secure && d.Kind == ledger.Close && len(d.Updated()) != p.Clients {
		a.w.fail("round %d commits with %d of the %d sites of the roster", d.Step+1, len(d.Updated()), p.Clients)
	}
}
