package model

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"tributary/internal/core/snapshot"
)

// Restorer loads a model from the sections of a checkpoint, one at a time and in any order.
type Restorer struct {
	m           *Model
	v           uint64
	first       bool
	need, whole map[string]int // by section name: the number of values that are missing, and that are needed in all
	older       map[string]int // by section name: how many versions before v it holds
	newest      []uint64       // by chunk
	olderLeft   []int          // by that number: the values that are missing
}

// NewRestorer begins to load the model from a checkpoint at version v. The job's initial checkpoint (first) may omit
// optimizer and aggregation state, which then starts as the rule specifies.
func (m *Model) NewRestorer(v uint64, first bool) *Restorer {
	m.initSlots(m.cfg.Seed, true)
	m.agg.start()
	clear(m.counts.missed)
	if populate := m.vers.ring[v%uint64(len(m.vers.ring))].Populate; populate != nil {
		populate()
	}
	r := &Restorer{m: m, v: v, first: first, need: m.needs(), older: map[string]int{}, olderLeft: []int{0}}
	r.newest, m.ahead = slices.Repeat([]uint64{v}, m.cfg.Chunks.Len()), map[uint64][]float64{}
	if m.startShared(); m.cfg.Shared {
		r.need[sharedSection] = m.n
	}
	r.whole = maps.Clone(r.need)
	for back := 1; back <= m.cfg.Older && uint64(back) <= v; back++ {
		r.older[olderSection(back)], r.olderLeft = back, append(r.olderLeft, m.n)
	}
	return r
}

func olderSection(back int) string { return fmt.Sprintf("params-%d", back) }

// Add copies the values of section p that belong to this shard into the model.
func (r *Restorer) Add(p snapshot.Section) {
	switch m, back := r.m, r.older[p.Name]; {
	case p.Name == "params":
		r.need[p.Name] -= m.fill(m.vers.of(r.v), p)
	case p.Name == snapshot.Ahead || strings.HasPrefix(p.Name, "params+"):
		r.addAhead(p)
	case p.Name == snapshot.Missed:
		m.restoreMissed(p)
	case back > 0:
		r.olderLeft[back] -= m.fill(m.vers.of(r.v-uint64(back)), p)
	case p.Name == sharedSection && m.cfg.Shared:
		r.need[p.Name] -= m.fill(m.shared, p)
	case p.Name == aggState && len(p.F64) == len(m.agg.state):
		copy(m.agg.state, p.F64) // the same in every shard's part
		r.need[p.Name] = 0
	case strings.HasPrefix(p.Name, aggSlot):
		if x := m.agg.named(p.Name); x != nil {
			r.need[p.Name] -= m.fill(x, p)
		}
	default:
		m.restoreSlots(r.need, p)
	}
}

// Progress returns about how many bytes have been restored, and how many are needed.
func (r *Restorer) Progress() (done, total uint64) {
	for name, n := range r.whole {
		if left := min(max(r.need[name], 0), n); !r.omits(name) {
			done, total = done+4*uint64(n-left), total+4*uint64(n)
		}
	}
	return done, total
}

// omits reports whether the checkpoint is the initial one and has had no values of the named optional section.
func (r *Restorer) omits(name string) bool {
	return r.first && name != "params" && r.need[name] == r.whole[name]
}

// Finish completes the model, or returns an error if the sections did not cover the shard.
func (r *Restorer) Finish() error {
	m := r.m
	for _, name := range slices.Sorted(maps.Keys(r.need)) {
		if left := r.need[name]; left != 0 && !r.omits(name) && !r.outrun(name) {
			return fmt.Errorf("section %q lacks %d values", name, left)
		}
	}
	for i := range m.spec.Slots { // some initial values are copies of the parameters, which are known only now
		for ti := range m.tens {
			if t := m.tens[ti].Info; t != nil && r.omits("slot/"+m.spec.Slots[i].Name) {
				if sl := m.spec.Slots[i].In(t); sl != nil && sl.FromParams {
					m.initSlot(m.cfg.Seed, i, ti, sl, false)
				}
			}
		}
	}
	if r.omits(sharedSection) {
		m.startShared()
	}
	m.vers.floor = r.v
	for back := 1; back < len(r.olderLeft) && r.olderLeft[back] == 0; back++ { // up to the first version that is incomplete
		m.vers.floor = r.v - uint64(back)
	}
	if h := uint64(m.spec.History()); r.v >= h && m.vers.floor > r.v-h {
		return fmt.Errorf("section \"params-%d\" is incomplete: the optimizer %s needs these previous parameters", r.v-m.vers.floor+1, m.spec.Name)
	}
	return nil
}

// Restore loads the model from all sections of a checkpoint at version v; see [Model.NewRestorer]. The sections must
// cover the shard and may cover more. They replace the initial parameters, so that argument has no effect.
func (m *Model) Restore(v uint64, first bool, _ []float32, parts []snapshot.Section) error {
	r := m.NewRestorer(v, first)
	for _, p := range parts {
		r.Add(p)
	}
	return r.Finish()
}
