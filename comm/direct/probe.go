package direct

import (
	"context"
	"strings"

	"tributary/internal/base/dialer"
)

// Probe checks over TCP that the endpoint with the address addr, a result of [Endpoint.Address], answers there with the
// certificate that it announced. It sends no credentials, and reports whether the endpoint uses TLS.
func Probe(ctx context.Context, addr string) (secure bool, err error) {
	hostPort, rest, _ := strings.Cut(addr, " ")
	id, certificate, _ := strings.Cut(rest, " ")
	nc, err := dialer.Dialer{Timeout: dialTimeout}.Dial(ctx, hostPort)
	if err != nil {
		return false, err
	}
	defer nc.Close() // nothing was sent
	_, _, err = meet(ctx, nc, id, certificate, Client{}, dialTimeout)
	return certificate != "", err
}
