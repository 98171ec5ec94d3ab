package model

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
