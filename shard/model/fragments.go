package model

import (
	"fmt"
	"slices"

	"tributary/snapshot"
)

// rests reports whether step t leaves a chunk alone, because it is of another fragment.
func (m *Model) rests(ci int, t uint64) bool {
	p := m.cfg.Fragments
	return p > 1 && (m.first+ci)%p != int(t%uint64(p))
}

// sharedSection has the shared copy in a checkpoint.
const sharedSection = "shared"

// Shared is the copy of a chunk that learners have. Unless commits are quantized, it is the parameters.
func (m *Model) Shared(ci int) []float32 {
	if !m.cfg.Shared {
		return m.Params(ci, 0)
	}
	r := m.chunk(ci)
	return m.shared[r.Lo-m.lo : r.Hi-m.lo]
}

// startShared makes the shared copy equal to the parameters.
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

// restoreShared follows the parameters. The first checkpoint has no shared copy.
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
