package machines

import (
	"errors"
	"fmt"
	"net"
	"strconv"
	"syscall"
)

// DefaultPort is the first of a run's ports. It lies below the range from which systems take free ports.
const DefaultPort = 24222

// These are the distances of a machine's ports from the first one.
const (
	BrokerPort = iota
	ServerPort
	RoutePort
	LauncherPort
)

const everywhere = "0.0.0.0"

// Machine is one entry of a list, as its own launcher sees it.
type Machine struct {
	List   List
	Place  int
	Listen string // the address on which it listens
	Port   int    // the first port, which is the same on all machines
}

// Name returns the machine's entry in the list.
func (m Machine) Name() string { return m.List[m.Place] }

// At returns the machine with the current hosts as its list.
func (m Machine) At(hosts List) Machine {
	m.List = hosts
	return m
}

// BrokerAddresses returns the given port, such as [RoutePort], of each machine that runs a broker.
func (m Machine) BrokerAddresses(s Status, port int) (addresses []string) {
	for _, host := range s.Hosts[:s.View.Brokers()] {
		addresses = append(addresses, m.address(host, port))
	}
	return addresses
}

func (m Machine) address(host string, port int) string {
	return net.JoinHostPort(host, strconv.Itoa(m.Port+port))
}

// listen binds the machine's first ports. The result is indexed by constants such as [BrokerPort].
func (m Machine) listen(network Network, count int) (listeners []net.Listener, err error) {
	for port := range count {
		l, err := network.Listen(m.address(m.Listen, port))
		if errors.Is(err, syscall.EADDRINUSE) {
			err = fmt.Errorf("port %d of %s is in use: the command was started twice there, or all machines need another --port",
				m.Port+port, m.Name())
		}
		if err != nil {
			closeAll(listeners)
			return nil, err
		}
		listeners = append(listeners, l)
	}
	return listeners, nil
}

func closeAll(listeners []net.Listener) {
	for _, l := range listeners {
		l.Close() // It fails only if the listener is closed already.
	}
}
