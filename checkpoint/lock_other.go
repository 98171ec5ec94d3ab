//go:build !linux

package checkpoint

// LockID identifies the lock that [Lock] took on a folder. It returns "" on this system, because it needs Linux's boot
// ID.
func LockID(string) string { return "" }
