package plan

import (
	"cmp"

	"tributary/comm/wire"
	"tributary/internal/core/mask"
	"tributary/internal/core/protocol"
	"tributary/job"
)

// secureSum returns the settings of the job's secure sum, or nil if it has none.
func (p *Pipeline) secureSum() (*protocol.SecureSum, error) {
	s := p.Spec
	if !s.HasSecureSum() {
		return nil, nil
	}
	roster, err := mask.ParseRoster(s.SecureSum.Roster)
	if err != nil { // The job is valid, so its roster names a file that has not been read.
		return nil, job.Problems{{Path: "secure_sum.roster", Text: "names a file: want the lines of that file"}}
	}
	bound := cmp.Or(s.Federated.MaxDelta, job.DefaultMaxDelta)
	return &protocol.SecureSum{Sites: roster.Names(), Rule: p.Agg, Bound: bound}, nil
}

// pushEncoding returns the encoding in which the job's workers push.
func pushEncoding(s *job.Spec) wire.Encoding {
	if s.HasSecureSum() {
		return wire.Masked
	}
	return encoding(s.Encoding.Push)
}
