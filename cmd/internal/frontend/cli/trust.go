package cli

import (
	"log/slog"
	"os"
)

// Trust holds the flag that lets direct connections skip TLS.
type Trust struct {
	TrustedNetwork bool `help:"Send tensors without TLS between processes that both have this flag, which saves CPU time. The network can then read and alter them."`

	warned bool // Another process has logged the warning.
}

// TrustWarning is the line that a process with --trusted-network prints at its start.
const TrustWarning = "with --trusted-network, the network can read and alter gradients, parameters and copies of checkpoints " +
	"on direct connections, and act as their worker or server"

// WarnOfTrust logs [TrustWarning] if the flag is set, unless the launcher of this process has printed it.
func (t Trust) WarnOfTrust(log *slog.Logger) {
	if t.TrustedNetwork && !t.warned && os.Getenv("TRIBUTARY_RUN_TRUSTS") == "" {
		log.Warn(TrustWarning)
	}
}

// TrustVariable returns the value with which a launcher passes the flag to its scripts.
func (t Trust) TrustVariable() string {
	if t.TrustedNetwork {
		return "true"
	}
	return ""
}
