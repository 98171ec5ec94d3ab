package cli

import (
	"errors"
	"fmt"
	"net"
	"slices"

	"tributary/internal/base/guard"
)

// HTTP holds the flags that control access to a command's HTTP server.
type HTTP struct {
	HTTPToken Secret   `name:"http-token" help:"Bearer token for read-only HTTP access, or @FILE (default: a new one; required where other machines can reach the address)." placeholder:"TOKEN"`
	HTTPHost  []string `name:"http-host" help:"Names by which browsers may open it, besides its addresses and localhost." placeholder:"NAME"`
	HTTPCert  string   `name:"http-cert" help:"Serve HTTPS with this certificate chain (PEM); it may be renewed." type:"existingfile" placeholder:"FILE"`
	HTTPKey   string   `name:"http-key" help:"Private key (PEM) of --http-cert." type:"existingfile" placeholder:"FILE"`
}

// Listen listens on address. If the port is in use, it tries the next ports, up to the number in its second argument.
// The returned guard makes requests present --http-token, or a random token if that flag is not set. The last arguments
// are tokens that grant write access. Listen fails if --http-token, meant for viewers, equals one of them.
func (h HTTP) Listen(address string, more int, others ...Secret) (net.Listener, *guard.Guard, error) {
	if h.HTTPToken != "" && slices.Contains(others, h.HTTPToken) {
		return nil, nil, errors.New("--http-token is the broker's token, so viewers could change jobs: choose another one")
	}
	if (h.HTTPCert == "") != (h.HTTPKey == "") {
		return nil, nil, errors.New("HTTPS needs both --http-cert and --http-key: add the missing one")
	}
	l, token, err := guard.Listen(address, more, string(h.HTTPToken))
	if err != nil {
		return nil, nil, err
	}
	if h.HTTPCert != "" {
		secure, err := guard.WithTLS(l, h.HTTPCert, h.HTTPKey)
		if err != nil {
			return nil, nil, errors.Join(fmt.Errorf("%w; --http-cert and --http-key want a matching pair of PEM files", err), l.Close())
		}
		l = secure
	}
	return l, &guard.Guard{Token: token, Hosts: h.HTTPHost}, nil
}
