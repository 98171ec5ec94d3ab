//go:build !amd64

package vec

func screenFast(crc uint32, _ []byte, _ bool) (sum uint32, finite bool, n int) { return crc, true, 0 }
