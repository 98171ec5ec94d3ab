package cli

import (
	"fmt"
	"io"
	"os"
	"strings"
)

// oldNames lists the environment variables that are also accepted with the deprecated prefix PS_ instead of TRIBUTARY_.
const oldNames = "CA CREDS DATA DIR EMBED FOR_SERVERS FROM HOST JOB JSON LEASE_TTL LOG_FORMAT LOG_LEVEL NAME NATS NO_EVAL OUT PAIRS PARAMS " +
	"PASSWORD PATIENCE PLAIN PORT PRINT PROCESSES QUIET REPLACE REPORT RESUME ROUNDS RULES RUNS SECONDS SEEDS SERVERS SET SHARDS TENSORS " +
	"THREADS TIMEOUT TOKEN TRACE USER WAIT WARMUP WORKERS"

// takeOldNames copies each PS_ variable to its TRIBUTARY_ counterpart, unless the counterpart is set, and prints a
// deprecation notice. Child processes inherit both variables, so they do not repeat the notice.
func takeOldNames(w io.Writer) {
	var was, now []string
	for name := range strings.FieldsSeq(oldNames) {
		old, present := "PS_"+name, "TRIBUTARY_"+name
		if name == "USER" {
			present = "TRIBUTARY_BROKER_USER"
		}
		value, set := os.LookupEnv(old)
		if _, both := os.LookupEnv(present); !set || both || name == "PORT" && strings.Contains(value, "://") { // Kubernetes may set PS_PORT to a URL.
			continue
		}
		if err := os.Setenv(present, value); err != nil {
			continue // This cannot happen, because the name and the value come from the environment.
		}
		was, now = append(was, old), append(now, present)
	}
	if len(was) > 0 {
		fmt.Fprintf(w, "deprecated: %s: write %s\n", strings.Join(was, ", "), strings.Join(now, ", "))
	}
}
