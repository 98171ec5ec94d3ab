package plan

import "tributary/internal/seeded"

// SeededVectors are the random directions that [Worker.Vectors] derives from a job's seed.
type SeededVectors = seeded.Vectors

// SeededKind is the distribution of the elements of [SeededVectors], and the type of [Worker.Draw].
type SeededKind = seeded.Kind
