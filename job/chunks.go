package job

import "tributary/layout"

// cut returns s with Chunk set to the chunk length that follows from [Spec.Chunks] and the tensors. The record
// stores that length, so that all releases split the model alike. It returns s unchanged if Chunk is set, or if the job
// is older than the field Chunks.
func (s *Spec) cut(tensors []layout.Tensor) *Spec {
	if s.Chunk != 0 || s.Chunks <= 0 {
		return s
	}
	l, err := layout.New(tensors, 0)
	if err != nil {
		return s // compiling says it
	}
	c, chunks := *s, max(s.Chunks, 8*s.DiLoCo.Fragments) // fragments are then of about one size
	if e := s.Estimator(); e != nil && e.Seeded() {
		// The weights of directions travel with every chunk: fewer do. It holds for all encodings,
		// so that they give the same bits.
		chunks = max(1, chunks/4)
	}
	c.Chunk = layout.ChunkLen(l.P, chunks)
	return &c
}

// keepChunks gives s the chunking of old, if old was stored before [Spec.Chunks] existed and s has its default.
func keepChunks(s *Spec, old *Record) {
	if s.Chunks != Default().Chunks || old.Spec.Chunks != 0 {
		return
	}
	uncut := *s
	uncut.Chunk = 0
	swap(&s.Chunk, uncut.cut(old.Tensors).Chunk, old.Spec.Chunk, 0)
	s.Chunks = 0
}
