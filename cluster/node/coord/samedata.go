package coord

import (
	"tributary/protocol"
	"tributary/watch"
)

// sameDataWarning returns the status warning that two ranks read the same data, or nil if none do.
func (c *Coordinator) sameDataWarning() *watch.SameData {
	pair := c.shards.sameData()
	if pair == "" {
		return nil
	}
	text, hint := protocol.SameDataWarning(pair, c.learners != nil)
	return &watch.SameData{Text: text, Hint: hint}
}
