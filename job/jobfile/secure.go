package jobfile

import (
	"go.yaml.in/yaml/v3"

	"tributary/job"
)

// expandSecureSum makes the rounds of a job with a secure sum wait for all sites. It also marks the section as present,
// so that an empty one is refused and does not run as a plain job.
func expandSecureSum(s *job.Spec, root *yaml.Node) {
	if !s.HasSecureSum() && nodeAt(root, "secure_sum") != nil {
		s.SecureSum.Roster, s.Federated.MinAvailableNodes = []string{}, 0
	}
}

// normalizeRoster rewrites the path of a roster as a list of one entry. It refuses an empty list, which would be decoded
// like an absent section.
func (d *decoder) normalizeRoster(root *yaml.Node) {
	n := nodeAt(root, "secure_sum", "roster")
	expandList(n)
	if n != nil && len(n.Content) == 0 {
		d.bad(n, "secure_sum.roster", "is empty: want the file with the sites' lines")
	}
}
