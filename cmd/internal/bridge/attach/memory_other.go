//go:build !unix

package attach

import "os"

func growAndMap(*os.File, int) ([]byte, error) { return nil, errMemory }

// Unmap undoes [Memory.Map].
func Unmap([]byte) error { return nil }
