// Package ports finds free ports for tests whose processes must know each other's before they start.
package ports

import (
	"fmt"
	"math/rand/v2"
	"net"
	"sync/atomic"
	"testing"
)

// The range lies below the one from which systems give ports to outgoing connections.
const first, count = 12000, 20000

var (
	start = rand.IntN(count)
	tried atomic.Int32
)

// Free returns n ports of 127.0.0.1 that are free now, and their addresses. No two calls
// return the same.
func Free(t testing.TB, n int) (ports []int, addresses []string) {
	t.Helper()
	for len(ports) < n {
		i := int(tried.Add(1))
		if i > count {
			t.Fatal("no free port")
		}
		port := first + (start+i)%count
		address := fmt.Sprint("127.0.0.1:", port)
		if l, err := net.Listen("tcp", address); err == nil && l.Close() == nil {
			ports, addresses = append(ports, port), append(addresses, address)
		}
	}
	return ports, addresses
}
