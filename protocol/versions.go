package protocol

import (
	"encoding/json"
	"fmt"
	"strings"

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

// silent holds the versions of the last release that did not send its versions (commit b13a6a2).
var silent = ProgramVersions{Wire: 1, Numerics: 4, Federated: 5}

// OwnVersions returns the versions of this program.
func OwnVersions() ProgramVersions {
	return ProgramVersions{Wire: wire.Version, Numerics: Numerics, Federated: FederatedNumerics}
}

// Silent reports whether v belongs to the last release that neither sent its versions nor checked those of its peers.
func (v ProgramVersions) Silent() bool { return v == silent }

// String returns the JSON text in which versions are sent.
func (v ProgramVersions) String() string {
	return fmt.Sprintf(`{"wire":%d,"numerics":%d,"federated":%d}`, v.Wire, v.Numerics, v.Federated)
}

// WorkerVersions returns the text that workers and readers send: this program's versions, and its abilities.
func WorkerVersions() string {
	return strings.TrimSuffix(OwnVersions().String(), "}") + `,"uneven":true}`
}

// KnowsUneven reports whether the worker that sent text understands checkpoints whose ranks are at different steps.
func KnowsUneven(text string) bool {
	var abilities struct{ Uneven bool }
	return json.Unmarshal([]byte(text), &abilities) == nil && abilities.Uneven
}

// ReadVersions parses the versions that a peer sent. A missing field gets its value from the last release that sent no
// versions.
func ReadVersions(text string) ProgramVersions {
	v := silent
	if err := json.Unmarshal([]byte(text), &v); err != nil {
		return silent // In an older program the text means something else.
	}
	return v
}

// Check returns an error if a peer with versions v cannot share a job with this program. The error says which side to
// upgrade, and calls the two sides peer and self.
func (v ProgramVersions) Check(peer, self string, federated bool) error {
	if err := sameVersion("protocol", peer, self, v.Wire, wire.Version); err != nil {
		return err
	}
	if federated {
		return sameVersion("numerics", peer, self, v.Federated, FederatedNumerics)
	}
	return sameVersion("numerics", peer, self, v.Numerics, Numerics)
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
