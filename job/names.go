package job

import (
	"tributary/internal/builtin/search"
	"tributary/internal/research/estimate"
)

// Estimate is the type of [Spec.Estimate].
type Estimate = estimate.Config

// Search is the type of [Spec.Search].
type Search = search.Config
