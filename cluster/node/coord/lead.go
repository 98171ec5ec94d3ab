package coord

// Leads reports whether the decisions name this coordinator's node as the leader. Until they do, it is a candidate that
// only proposes itself as leader.
func (c *Coordinator) Leads() bool { return c.leads() }

// Deposed reports whether another coordinator leads and has made a decision since this one started. The driver then
// shuts this one down.
func (c *Coordinator) Deposed() bool { return c.store.deposed() }
