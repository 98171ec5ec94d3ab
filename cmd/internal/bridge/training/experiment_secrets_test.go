package training

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
)

func typed(t *testing.T, options ...string) *script {
	text, _ := json.Marshal(map[string]any{"options": options})
	s := &script{}
	if err := json.Unmarshal(text, s); err != nil {
		t.Fatal(err)
	}
	return s
}

func decoded(t *testing.T, text string) *experiment {
	e := &experiment{}
	if err := e.decode([]byte(text)); err != nil {
		t.Fatal(err)
	}
	return e
}

func TestExperimentStoresNoSecret(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("a.yaml", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	var none *experiment
	s := typed(t, "a.yaml", "--db swordfish", "--auth me:opensesame")
	text := string(none.after(s, false).encode(s))
	if strings.Contains(text, "swordfish") || strings.Contains(text, "opensesame") {
		t.Errorf("it stores %s", text)
	}
	e := decoded(t, text)
	if got := e.difference(typed(t, "--db swordfish", "--auth me:renewed")); got != "it had a.yaml where this run has nothing" {
		t.Errorf("without the file and with another credential: %q", got)
	}
	if got := e.difference(typed(t, "a.yaml", "--db marlin", "--auth me:opensesame")); got == "" || strings.Contains(got, "marlin") {
		t.Errorf("with another value: %q", got)
	}
}

func TestOptionsStoredInPlainTextStillMatch(t *testing.T) {
	variant := optionsDigest([]string{"--model resnet", "--data /mnt/second"})
	e := decoded(t, `{"options": ["--model resnet", "--data /mnt/first"], "variants": ["`+variant+`"]}`)
	for data, same := range map[string]bool{"/mnt/first": true, "/mnt/second": true, "/mnt/third": false} {
		if got := e.difference(typed(t, "--model resnet", "--data "+data)); (got == "") != same {
			t.Errorf("%s: got %q", data, got)
		}
	}
}
