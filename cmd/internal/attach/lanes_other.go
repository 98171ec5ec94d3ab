//go:build !unix

package attach

import "os"

func growAndMap(*os.File, int) ([]byte, error) { return nil, errMemory }

func unmap([]byte) error { return nil }
