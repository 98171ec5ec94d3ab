package round

import "slices"

// lockstep tracks the closed and applied steps of each chunk in a synchronous job.
type lockstep struct {
	Site
	version []uint64 // by chunk: the first step that is not applied
	open    []uint64 // by chunk: the first step that has not closed
}

func newLockstep(at Site) lockstep {
	return lockstep{at, make([]uint64, at.Chunks), make([]uint64, at.Chunks)}
}

func (l *lockstep) close(s Step) {
	for chunk := s.Chunks.Lo; chunk < s.Chunks.Hi; chunk++ {
		l.open[chunk] = s.T + 1
	}
	l.Commit(s)
}

func (l *lockstep) Applied(s Step) {
	for chunk := s.Chunks.Lo; chunk < s.Chunks.Hi; chunk++ {
		l.version[chunk] = s.T + 1
	}
}

func (l *lockstep) Due(chunk, _ int) uint64            { return l.version[chunk] }
func (l *lockstep) Closed(chunk, _ int, t uint64) bool { return t < l.open[chunk] }
func (l *lockstep) Steps() (lo, hi uint64)             { return l.Versions() }
func (l *lockstep) FirstOpen() uint64                  { return slices.Max(l.open) }
func (l *lockstep) Level(chunk int) (uint64, bool)     { return l.version[chunk], true }
func (l *lockstep) Version(chunk int) uint64           { return l.version[chunk] }
func (l *lockstep) Versions() (lo, hi uint64)          { return slices.Min(l.version), slices.Max(l.version) }
func (l *lockstep) Counters() []float64                { return nil }

// Restore takes the version of each chunk as its counters. Without them, all chunks are at version t.
func (l *lockstep) Restore(t uint64, versions []float64) bool {
	for chunk := range l.version {
		if l.version[chunk] = t; len(versions) == len(l.version) {
			l.version[chunk] = uint64(versions[chunk])
		}
	}
	copy(l.open, l.version)
	return slices.Min(l.version) >= t
}
