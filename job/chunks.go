package job

import "tributary/layout"

// cut returns s with the length of chunks that follows from [Spec.Chunks]: a record names it,
// so that programs of all versions cut its model alike. A specification without either is
// that of a job from before there was the field.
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

// CutAs returns r, cut like old if old is from before there was [Spec.Chunks] and neither says
// how: they are the same job.
func (r *Record) CutAs(old *Record) *Record {
	c, s := *r, *r.Spec
	s.Chunk = 0
	if s.Chunks != Default().Chunks || s.cut(r.Tensors).Chunk != r.Spec.Chunk || old.Spec.Chunk != 0 || old.Spec.Chunks != 0 {
		return r
	}
	s.Chunks = 0
	c.Spec = &s
	return &c
}
