package rundir

import "testing"

func TestNamesOfStandardOutput(t *testing.T) {
	for name, want := range map[string]string{"/dev/stdout": "-", "/dev/fd/1": "-", "-": "-", "stdout": "stdout"} {
		out := name
		if _ = CheckOutput(&out); out != want { // The error depends on whether the test runs in a terminal.
			t.Errorf("-o %s writes to %s, want %s", name, out, want)
		}
	}
}
