package shell

import (
	"os/exec"
	"testing"
)

func TestQuote(t *testing.T) {
	for word, want := range map[string]string{
		"runs/digits-1": "runs/digits-1", "my run": "'my run'", "it's": `'it'"'"'s'`, "": "''", "$HOME": "'$HOME'", "a\nb": "'a\nb'", "~x": "'~x'", "a!b": "'a!b'",
		"a=1,b:c@d%+": "a=1,b:c@d%+", "größe": "'größe'", "a;`b`*": "'a;`b`*'", "[x]": "'[x]'",
	} {
		got := Quote(word)
		if got != want {
			t.Errorf("Quote(%q) = %s, want %s", word, got, want)
		}
		if out, err := exec.Command("sh", "-c", "printf %s "+got).Output(); err == nil && string(out) != word {
			t.Errorf("a shell reads %s as %q, want %q", got, out, word)
		}
	}
}
