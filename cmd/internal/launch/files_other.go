//go:build !unix

package launch

// noFollow is no flag here, because each user has a temporary folder of their own.
const noFollow = 0

// freeBytes reports that the free space is unknown.
func freeBytes(string) (free uint64, known bool) { return 0, false }
