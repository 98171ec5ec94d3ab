package runstore

// Elects reports whether the running brokers of a cluster can elect a leader for a store that exists. filled is the
// number of those that have a replica of it. NATS counts the vote of an empty broker only if all brokers vote.
func Elects(brokers, running, filled int) bool { return 2*filled > brokers || running == brokers }
