package direct

import "strings"

// ServerAddress returns the host and port that the server for subject last announced, or "" if it has announced none.
// It also does so while that server is unreachable.
func (r *Router) ServerAddress(subject string) string {
	at, _ := owner(subject)
	r.mu.Lock()
	defer r.mu.Unlock()
	for address, n := range r.nodes {
		if x := r.routes[at]; x != nil && x.node == n {
			hostPort, _, _ := strings.Cut(address, " ")
			return hostPort
		}
	}
	return ""
}
