package model

import (
	"fmt"
	"slices"

	"tributary/snapshot"
)

// rests reports whether step t skips chunk ci because the chunk belongs to another fragment.
func (m *Model) rests(ci int, t uint64) bool {
	p := m.cfg.Fragments
	return p > 1 && (m.first+ci)%p != int(t%uint64(p))
}

// sharedSection is the name of the checkpoint section that holds the learners' shared copy of the parameters.
const sharedSection = "shared"

// Shared returns chunk ci of the parameters as DiLoCo learners know them. They differ from the server's parameters only
// if commits are quantized.
func (m *Model) Shared(ci int) []float32 {
	if !m.cfg.Shared {
		return m.Params(ci, 0)
	}
	r := m.chunk(ci)
	return m.shared[r.Lo-m.lo : r.Hi-m.lo]
}

// startShared initializes the learners' shared copy from the parameters, if the model keeps one.
func (m *Model) startShared() {
	if m.cfg.Shared {
		m.shared = append(m.shared[:0], m.vers.of(0)...)
	}
}

func (m *Model) appendShared(parts []snapshot.Section, ci int) []snapshot.Section {
	if !m.cfg.Shared {
		return parts
	}
	return append(parts, snapshot.Section{Name: sharedSection, Range: m.chunk(ci), F32: slices.Clone(m.Shared(ci))})
}

// restoreShared restores the learners' shared copy from checkpoint sections, after the parameters have been restored.
// The initial checkpoint (first) has no such copy, so the parameters are used.
func (m *Model) restoreShared(first bool, parts []snapshot.Section) error {
	if m.startShared(); first || !m.cfg.Shared {
		return nil
	}
	left := m.n
	for _, p := range parts {
		if p.Name == sharedSection {
			left -= m.fill(m.shared, p)
		}
	}
	if left != 0 {
		return fmt.Errorf("section %q lacks %d values", sharedSection, left)
	}
	return nil
}
