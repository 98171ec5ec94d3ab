package plan

import "tributary/protocol"

// Versions holds the protocol and numerics versions of a program.
type Versions = protocol.ProgramVersions

// Own returns the versions of this program.
func Own() Versions { return protocol.OwnVersions() }

// ReadVersions parses the versions that a peer sent; see [protocol.ReadVersions].
func ReadVersions(text string) Versions { return protocol.ReadVersions(text) }
