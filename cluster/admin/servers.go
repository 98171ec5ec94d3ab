package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"

	"tributary/cluster/authority"
	"tributary/job"
	"tributary/job/plan"
)

// Server is a live node, the versions of its program and the memory that it may use.
type Server struct {
	Name     string
	Versions plan.Versions
	Memory   int64 // in bytes; 0 if unknown
	Leaving  bool  // it takes no jobs
	silent   bool  // its lease is empty, as in programs up to commit b13a6a2
}

// Lease is the JSON value of a node's lease in the store, in which the node announces its versions, memory and
// location.
type Lease struct {
	plan.Versions
	Leaving bool   `json:"leaving,omitempty"`
	Memory  int64  `json:"memory,omitempty"`
	Lock    string `json:"lock,omitempty"`  // ID of the lock on its folder
	Where   string `json:"where,omitempty"` // process, host and folder, for messages
}

// Servers returns the nodes whose lease is alive, sorted by name.
func Servers(ctx context.Context, a authority.Authority) ([]Server, error) {
	entries, err := a.List(ctx, NodePrefix)
	if err != nil {
		return nil, fmt.Errorf("list nodes: %w", err)
	}
	var servers []Server
	for _, e := range entries {
		var l Lease
		if json.Unmarshal(e.Value, &l) != nil {
			l.Memory = 0 // an older program's text
		}
		servers = append(servers, Server{strings.TrimPrefix(e.Key, NodePrefix), plan.ReadVersions(string(e.Value)), l.Memory, l.Leaving, string(e.Value) == "{}"})
	}
	return servers, nil
}

// Nodes returns the names of the nodes whose lease is alive, sorted.
func Nodes(ctx context.Context, a authority.Authority) ([]string, error) {
	servers, err := Servers(ctx, a)
	var names []string
	for _, s := range servers {
		names = append(names, s.Name)
	}
	return names, err
}

// These errors are returned by [EligibleServers].
var (
	// ErrTooFewNodes means that fewer parameter servers are alive than the job needs.
	ErrTooFewNodes = errors.New("too few parameter servers")
	// ErrVersion means that enough servers are alive, but too few have a version that is compatible with this program.
	ErrVersion = errors.New("another version")
	// ErrMemory means that enough servers are alive, but too few have the memory for their share of the job.
	ErrMemory = errors.New("too little memory")
)

// EligibleServers returns the sorted names of the live nodes that have a compatible version for the job s and at least
// the given bytes of memory. If there are fewer than need, the error wraps [ErrTooFewNodes], [ErrVersion] or
// [ErrMemory].
func EligibleServers(ctx context.Context, a authority.Authority, s *job.Spec, need int, bytes int64) ([]string, error) {
	servers, err := Servers(ctx, a)
	if err != nil {
		return nil, err
	}
	servers = slices.DeleteFunc(servers, func(x Server) bool { return x.Leaving })
	var able, others, small []string
	var why plan.Versions
	for _, x := range servers {
		switch checkJobSize := x.Memory == 0 || bytes <= x.Memory; {
		case x.Versions.Check("", "", s.IsFederated()) == nil && checkJobSize:
			able = append(able, x.Name)
		case !checkJobSize:
			small = append(small, fmt.Sprintf("%s has %s", x.Name, plan.Rounded(x.Memory)))
		case len(others) == 0 || x.Versions == why:
			others, why = append(others, x.Name), x.Versions
		}
	}
	switch {
	case len(able) >= need:
		return able, nil
	case len(able)+len(small) >= need:
		return nil, fmt.Errorf("%w: the job takes about %s on a server, and %s: spread it over more with `servers`, or choose a smaller model", ErrMemory, plan.Rounded(bytes), strings.Join(small, ", "))
	case len(servers) >= need:
		return nil, fmt.Errorf("%w: %w", ErrVersion, why.Check("server "+strings.Join(others, ", "), "this program", s.IsFederated()))
	}
	alive := fmt.Sprintf("%d are alive", len(able))
	if len(able) > 0 {
		alive += " (" + strings.Join(able, ", ") + ")"
	}
	return nil, fmt.Errorf("%w: it wants %d, %s; start more with `ps serve`, or set `servers`", ErrTooFewNodes, need, alive)
}

// CheckFirst returns an error that wraps [ErrVersion] if a live node runs the first release, commit 84be7ef, which
// cannot run this program's jobs. That release has the same lease as b13a6a2, and is recognized by its missing history
// endpoint.
func CheckFirst(ctx context.Context, nc *nats.Conn, a authority.Authority, s *job.Spec) error {
	servers, err := Servers(ctx, a)
	for _, x := range servers {
		if x.silent && Ask(ctx, nc, x.Name, "health", nil, nil) == nil && errors.Is(Ask(ctx, nc, x.Name, "history", nil, nil), nats.ErrNoResponders) {
			first := plan.Versions{Wire: 1, Numerics: 2}
			return fmt.Errorf("submit %q: %w: %w", s.Name, ErrVersion, first.Check("server "+x.Name, "this program", s.IsFederated()))
		}
	}
	return err
}
