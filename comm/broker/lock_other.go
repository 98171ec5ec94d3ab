//go:build !(darwin || dragonfly || freebsd || linux || netbsd || openbsd)

package broker

import "os"

// lockFile does nothing, because this system has no lock that is released when the process exits, and a lock that
// outlives a crash would be worse than none.
func lockFile(*os.File) error { return nil }
