package broker

import "github.com/nats-io/nats-server/v2/server"

// ClientsNamed returns the number of this broker's open client connections that have the given name.
func (b *Broker) ClientsNamed(name string) (count int) {
	all, err := b.srv.Connz(&server.ConnzOptions{Limit: b.Clients()})
	if err != nil {
		return 0 // Only invalid options fail.
	}
	for _, c := range all.Conns {
		if c.Name == name {
			count++
		}
	}
	return count
}
