package optim

import (
	"fmt"
	"slices"
	"sync"
)

// Registry maps names to definitions, such as update rules, aggregation rules or objectives. The zero value is an empty
// registry. It is safe for concurrent use.
type Registry[D any] struct {
	mu    sync.RWMutex
	defs  map[string]D
	names []string // of those that are not hidden, in alphabetical order
}

// Add registers the definition d under name. A hidden definition is omitted from [Registry.Names]. Add panics if the
// name is empty or taken, or if the default of a hyper-parameter is invalid, because these are programming errors.
func (r *Registry[D]) Add(name string, hidden bool, hypers []Hyper, d D) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, taken := r.defs[name]; taken || name == "" {
		panic(fmt.Sprintf("%T %q has no name, or one that is taken", d, name))
	}
	for _, h := range hypers {
		if _, err := h.check(h.Default); err != nil {
			panic(fmt.Sprintf("%T %q: default of %v", d, name, err))
		}
	}
	if r.defs == nil {
		r.defs = map[string]D{}
	}
	r.defs[name] = d
	if !hidden {
		r.names = append(r.names, name)
		slices.Sort(r.names)
	}
}

// Lookup returns the definition with the given name and reports whether it exists.
func (r *Registry[D]) Lookup(name string) (D, bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	d, ok := r.defs[name]
	return d, ok
}

// Names returns the names of all definitions that are not hidden, in alphabetical order.
func (r *Registry[D]) Names() []string {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return slices.Clone(r.names)
}
