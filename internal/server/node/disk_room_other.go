//go:build !linux && !darwin

package node

// diskOf reports that the free space of a folder is not known on this system.
func diskOf(string) (disk diskSpace, known bool) { return diskSpace{}, false }
