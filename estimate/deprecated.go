package estimate

// Deprecated: Use [LossSurface].
type Around = LossSurface
