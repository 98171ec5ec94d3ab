// Package machines lets the launchers of `tributary run --machines LIST` act together. Each finds its place in the
// [List] and tells its [State] to its [Peers]. From their [View] they agree on a [Plan], and prepare their [Folder].
package machines

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"tributary/cmd/internal/frontend/cli"
	"tributary/internal/base/dialer"
	"tributary/internal/core/watch"
)

// List has the names or addresses of a run's machines. A machine's index in it is its place.
type List []string

// maxMachines is the largest number of servers that a job can have.
const maxMachines = 2048

var (
	hostName  = regexp.MustCompile(`^[a-z0-9_][a-z0-9_.-]{0,252}$`)
	numeric   = regexp.MustCompile(`^[0-9.]+$`)
	withSlots = regexp.MustCompile(`^([^:]+):[0-9]+$`) // MPICH writes HOST:SLOTS.
	// hostLine matches [USER@]HOST [SLOTS].
	hostLine = regexp.MustCompile(`^(?:[^ @]+@)?([^ @]+)(?: [0-9]+)?$`)
	setting  = regexp.MustCompile(`[^\s=]+\s*=\s*[0-9]+\b\S*|\S*=\S*`) // such as slots=8 or slots = 8
)

// ParseList reads names or addresses with commas between them, or @FILE for a host file of MPI.
func ParseList(text string) (List, error) {
	entries := strings.Split(text, ",")
	file, inFile := strings.CutPrefix(text, "@")
	if inFile {
		content, err := cli.ReadSettings(file)
		if err != nil {
			return nil, err
		}
		content, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), content) // PowerShell writes UTF-16.
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		entries = hostsIn(string(content))
	}
	var list List
	for _, entry := range entries {
		name, err := parseEntry(entry)
		switch {
		case err != nil:
			return nil, err
		case len(list) == maxMachines:
			return nil, fmt.Errorf("the list has more than %d machines", maxMachines)
		case !slices.Contains(list, name):
			list = append(list, name)
		case !inFile: // Host files repeat a machine for each of its slots.
			return nil, fmt.Errorf("%s is listed twice: name each machine once", name)
		}
	}
	if len(list) == 0 {
		return nil, errors.New("the file names no machine: want one name or address on each line")
	}
	return list, nil
}

// hostsIn returns the hosts in a host file, without comments, users and numbers of slots.
func hostsIn(file string) (hosts []string) {
	endsLine := func(r rune) bool { return r == '\n' || r == '\r' }
	for line := range strings.FieldsFuncSeq(file, endsLine) {
		line, _, _ = strings.Cut(line, "#")
		if words := strings.Fields(setting.ReplaceAllString(line, "")); len(words) > 0 {
			host := hostLine.ReplaceAllString(strings.Join(words, " "), "$1")
			hosts = append(hosts, withSlots.ReplaceAllString(host, "$1"))
		}
	}
	return hosts
}

// parseEntry returns the one spelling of a name or an address in which launchers compare it.
func parseEntry(entry string) (string, error) {
	name := strings.ToLower(strings.TrimSpace(entry))
	ip, err := netip.ParseAddr(strings.Trim(name, "[]"))
	switch {
	case err == nil && !ip.IsUnspecified():
		return ip.Unmap().String(), nil
	case hostName.MatchString(name) && !numeric.MatchString(name):
		return name, nil
	case withSlots.MatchString(name):
		return "", fmt.Errorf("%.60q has a port, but all machines use the ports that follow from --port", entry)
	case strings.Index(name, "[") > 0:
		return "", fmt.Errorf("%.60q is a range: write out the names, as scontrol show hostnames does", entry)
	}
	return "", fmt.Errorf("%.60q is not the name or address of one machine", entry)
}

// Names returns the machines at the given places, for use in a sentence.
func (l List) Names(places []int) string {
	names := make([]string, len(places))
	for i, place := range places {
		names[i] = l[place]
	}
	return watch.List(names)
}

// Replaced returns, for each entry that is not the current host of its place, that host.
func (l List) Replaced(hosts List) map[string]string {
	replaced := map[string]string{}
	for place, entry := range l {
		if hosts[place] != entry {
			replaced[entry] = hosts[place]
		}
	}
	return replaced
}

// ServerName returns the name of the server at a place, which is also the name of its folder.
func ServerName(place int) string { return "ps-" + strconv.Itoa(place+1) }

// BrokerName returns the name of the broker at a place, which is also the name of its folder.
func BrokerName(place int) string { return "broker-" + strconv.Itoa(place+1) }

// Identity is what a machine knows about itself.
type Identity struct {
	Hostname  string
	Addresses []netip.Addr
	Resolve   func(name string) []netip.Addr // returns nothing for an unknown name
}

// ThisMachine returns the identity of this machine. It leaves out what the system does not tell.
func ThisMachine(ctx context.Context) Identity {
	hostname, _ := os.Hostname()
	id := Identity{Hostname: strings.ToLower(hostname), Resolve: func(name string) []netip.Addr {
		found, _ := dialer.Lookup(ctx, name)
		return found
	}}
	addresses, _ := net.InterfaceAddrs()
	for _, a := range addresses {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil {
			id.Addresses = append(id.Addresses, prefix.Addr())
		}
	}
	return id
}

// lookupsAtOnce is the number of names that are resolved concurrently. Each takes seconds if a name server is down.
const lookupsAtOnce = 32

// resolveAll returns the addresses of each name.
func (id Identity) resolveAll(names []string) map[string][]netip.Addr {
	addresses := map[string][]netip.Addr{}
	var mu sync.Mutex
	var lookups errgroup.Group
	lookups.SetLimit(lookupsAtOnce)
	for _, name := range names {
		lookups.Go(func() error {
			found := id.Resolve(name)
			mu.Lock()
			defer mu.Unlock()
			addresses[name] = found
			return nil
		})
	}
	lookups.Wait() // No lookup returns an error.
	return addresses
}

func (id Identity) has(ip netip.Addr) bool {
	return ip.IsLoopback() || slices.Contains(id.Addresses, ip)
}

// Find returns this machine's place in the list, and the address on which it listens. host is --host, or "".
func (l List) Find(id Identity, host string) (place int, listen string, err error) {
	name, isOwn := id.Hostname, id.has
	if host != "" {
		if name, err = parseEntry(host); err != nil {
			return 0, "", fmt.Errorf("--host: %w", err)
		}
		named := id.Resolve(name)
		isOwn = func(ip netip.Addr) bool { return slices.Contains(named, ip) }
	}
	places := l.where(func(entry string) bool { return entry == name || strings.HasPrefix(name, entry+".") })
	if len(places) == 0 {
		addresses := id.resolveAll(l)
		places = l.where(func(entry string) bool { return slices.ContainsFunc(addresses[entry], isOwn) })
	}
	if len(places) == 0 { // The name of a pod resolves only some time after its start.
		places = l.where(func(entry string) bool { return strings.HasPrefix(entry, name+".") && !numeric.MatchString(entry) })
	}
	switch {
	case len(places) == 0:
		return 0, "", fmt.Errorf("this machine, %s, is not among %s: list it, or name its entry with --host", name, watch.List(l))
	case len(places) > 1:
		return 0, "", fmt.Errorf("%s all lead to this machine: name its entry with --host", l.Names(places))
	}
	return places[0], id.listenAddress(name, l[places[0]]), nil
}

// listenAddress returns the first of the names that is an address of this machine. If there is none, the machine
// listens everywhere, because its name may resolve to 127.0.1.1 here and to a real address on the others.
func (id Identity) listenAddress(names ...string) string {
	for _, name := range names {
		if ip, err := netip.ParseAddr(name); err == nil && id.has(ip) {
			return name
		}
	}
	if names[len(names)-1] == "localhost" {
		return "127.0.0.1"
	}
	return everywhere
}

func (l List) where(fits func(entry string) bool) (places []int) {
	for place, entry := range l {
		if fits(entry) {
			places = append(places, place)
		}
	}
	return places
}
