package coord

import (
	"tributary/comm/wire"
	"tributary/protocol"
	"tributary/watch"
)

// sameData returns the pair of ranks or learners whose contributions are identical in all shards,
// or "". Built-in workers are left out: they divide the data themselves.
func (c *Coordinator) sameData() (pair string) {
	if !c.cfg.Own {
		return ""
	}
	for i := range c.shards {
		switch found := c.shards[i].same; {
		case found == protocol.AllZero:
		case found == "" || pair != "" && found != pair:
			return ""
		default:
			pair = found
		}
	}
	return pair
}

// observeSameData records a shard's report of which ranks send identical contributions, and reports whether that gives
// a new warning.
func (c *Coordinator) observeSameData(m *wire.Message) bool {
	s := &c.shards[m.Shard]
	if s.same == m.Same {
		return false
	}
	s.same = m.Same
	return c.sameData() != ""
}

// sameDataWarning returns the status warning that two ranks read the same data, or nil if none do.
func (c *Coordinator) sameDataWarning() *watch.SameData {
	pair := c.sameData()
	if pair == "" {
		return nil
	}
	text, hint := protocol.SameDataWarning(pair, c.learners != nil)
	return &watch.SameData{Text: text, Hint: hint}
}
