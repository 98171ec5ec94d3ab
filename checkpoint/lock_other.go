//go:build !linux

package checkpoint

// LockID identifies the lock that [Lock] took on a folder. It is "" here: only Linux names its boot.
func LockID(string) string { return "" }
