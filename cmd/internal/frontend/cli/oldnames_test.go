package cli

import (
	"os"
	"strings"
	"testing"
)

func TestOldNames(t *testing.T) {
	t.Setenv("TRIBUTARY_NATS", "new")
	for name, value := range map[string]string{"PS_NATS": "old", "PS_LEASE_TTL": "7s", "PS_USER": "me", "PS_PORT": "tcp://10.0.0.1:4222", "PS_SOMETHING": "x"} {
		t.Setenv(name, value)
	}
	for _, name := range []string{"TRIBUTARY_LEASE_TTL", "TRIBUTARY_BROKER_USER"} {
		t.Setenv(name, "") // This restores the variable at the end of the test.
		os.Unsetenv(name)
	}
	var said strings.Builder
	takeOldNames(&said)
	takeOldNames(&said) // The second call is like that of a child process.
	if want := "deprecated: PS_LEASE_TTL, PS_USER: write TRIBUTARY_LEASE_TTL, TRIBUTARY_BROKER_USER\n"; said.String() != want {
		t.Errorf("said %q, want %q", said.String(), want)
	}
	for name, want := range map[string]string{"TRIBUTARY_NATS": "new", "TRIBUTARY_LEASE_TTL": "7s", "TRIBUTARY_BROKER_USER": "me", "TRIBUTARY_PORT": "", "TRIBUTARY_SOMETHING": ""} {
		if got := os.Getenv(name); got != want {
			t.Errorf("%s=%s, want %s", name, got, want)
		}
	}
}
