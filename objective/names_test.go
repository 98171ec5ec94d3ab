package objective

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"
)

func TestOtherNamesLeadToValidSettings(t *testing.T) {
	for _, o := range otherNames {
		c := Config{Rule: o.rule}
		err := json.Unmarshal([]byte("{"+regexp.MustCompile(`(\w+)=`).ReplaceAllString(o.hyper, `"$1":`)+"}"), &c.Hyper)
		if err == nil {
			_, err = New(c)
		}
		if err != nil && !strings.Contains("mdpo_off cloning", o.rule) { // Package rl registers these two.
			t.Errorf("%s: %v", o.names, err)
		}
	}
	for name, want := range map[string]string{"IPO": `use "dpo" with link="ipo"`, "dapo": `use "rpg"`, "Dr. GRPO": `did you mean "dr_grpo"`,
		"simpoo": `did you mean "simpo"`, "gspo": "no such loss", "kto": "no such loss", "step_dpo": "no such loss", "dpo_positive": "no such loss"} {
		if _, err := New(Config{Rule: name}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", name, err, want)
		}
	}
}
