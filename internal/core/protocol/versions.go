package protocol

import (
	"encoding/json"
	"fmt"

	"tributary/comm/wire"
)

// The numerics versions of this program. A version rises whenever a rule, a reduction or a random number gives other
// bits for the same job. Federated jobs, which sum in fixed point, have their own version.
const (
	Numerics          = 4
	FederatedNumerics = 5
)

// ProgramVersions holds the protocol and numerics versions of a program. Processes exchange them in a node's lease, in
// Join and in Welcome. They can share a job only if they use the same protocol and compute the same results for it.
type ProgramVersions struct {
	Wire      int `json:"wire"`      // [wire.Version]
	Numerics  int `json:"numerics"`  // [Numerics]
	Federated int `json:"federated"` // [FederatedNumerics]
}

// OwnVersions returns the versions of this program.
func OwnVersions() ProgramVersions {
	return ProgramVersions{Wire: wire.Version, Numerics: Numerics, Federated: FederatedNumerics}
}

// String returns the JSON text in which versions are sent.
func (v ProgramVersions) String() string {
	return fmt.Sprintf(`{"wire":%d,"numerics":%d,"federated":%d}`, v.Wire, v.Numerics, v.Federated)
}

// ReadVersions parses the versions that a peer sent. They are zero if the text has none.
func ReadVersions(text string) (v ProgramVersions) {
	if json.Unmarshal([]byte(text), &v) != nil {
		return ProgramVersions{}
	}
	return v
}

// Check returns an error if a peer with versions v cannot share a job with this program. The error says which side to
// upgrade, and calls the two sides peer and self.
func (v ProgramVersions) Check(peer, self string, federated bool) error {
	if err := CheckProtocol(peer, self, v.Wire); err != nil {
		return err
	}
	if federated {
		return sameVersion("numerics", peer, self, v.Federated, FederatedNumerics)
	}
	return sameVersion("numerics", peer, self, v.Numerics, Numerics)
}

// CheckProtocol returns an error if a peer's [wire.Version] differs from this program's, so that the two cannot work
// together at all. The error says which side to upgrade, and calls the two sides peer and self.
func CheckProtocol(peer, self string, version int) error {
	return sameVersion("protocol", peer, self, version, wire.Version)
}

func sameVersion(kind, peer, self string, theirs, ours int) error {
	if theirs == ours {
		return nil
	}
	older := peer
	if ours < theirs {
		older = self
	}
	return fmt.Errorf("%s has %s version %d and %s version %d: upgrade %s", peer, kind, theirs, self, ours, older)
}
