package web

import (
	"path/filepath"
	"sync"
)

// fileCache keeps what was parsed from files until they change. The zero value is empty.
type fileCache[T any] struct {
	mu      sync.Mutex
	current map[fileVersion]T // the entries that were used since the last call of dropUnused
	earlier map[fileVersion]T
}

// fileVersion identifies the contents of a file.
type fileVersion struct {
	path           string
	size, modified int64
}

// get returns the result of parse for the named file of a run. It returns the zero value if the file is missing.
func (c *fileCache[T]) get(f *folder, name string, parse func() T) (value T) {
	file, err := f.open(name)
	if err != nil {
		return value
	}
	st, err := file.Stat()
	file.Close()
	if err != nil {
		return value
	}
	version := fileVersion{filepath.Join(f.at(), name), st.Size(), st.ModTime().UnixNano()}
	c.mu.Lock()
	value, ok := c.earlier[version]
	c.mu.Unlock()
	if !ok {
		value = parse()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.current == nil {
		c.current = map[fileVersion]T{}
	}
	c.current[version] = value
	return value
}

// dropUnused ends a pass over all runs. It drops the entries that the pass has not used.
func (c *fileCache[T]) dropUnused() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.earlier, c.current = c.current, nil
}
