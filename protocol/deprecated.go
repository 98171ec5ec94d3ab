package protocol

import (
	"tributary/comm/wire"
	"tributary/layout"
)

// Deprecated: Use [BufferBytes].
func BesideBytes(l *layout.Layout, ci int, e wire.Encoding) int { return BufferBytes(l, ci, e) }
