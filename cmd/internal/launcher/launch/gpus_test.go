package launch

import (
	"os"
	"strings"
	"testing"
)

func TestForeignGPUs(t *testing.T) {
	for _, c := range []struct {
		inherited, gpus string
		warns           bool
	}{
		{"4,5", "0 1", true},
		{"4,5", "4 6", true},
		{"10,11", "1", true},
		{"", "0", true},
		{"4, 5", "5 5 4", false},
		{"4,5", "", false},
	} {
		t.Setenv("CUDA_VISIBLE_DEVICES", c.inherited)
		got := foreignGPUsWarning(strings.Fields(c.gpus))
		hasBoth := strings.Contains(got, "="+c.inherited) && strings.Contains(got, strings.ReplaceAll(c.gpus, " ", ","))
		if c.warns && !hasBoth || !c.warns && got != "" {
			t.Errorf("%+v: the warning is %q", c, got)
		}
	}
	os.Unsetenv("CUDA_VISIBLE_DEVICES")
	if got := foreignGPUsWarning([]string{"0"}); got != "" {
		t.Errorf("without the variable, the warning is %q", got)
	}
}
