//go:build !linux

package shm

// On this system, the first write allocates each page.

func populate([]byte) {}

func collapse([]byte) bool { return false }
