package cli

import (
	"bytes"
	"os/exec"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/alecthomas/kong"
)

func TestVersion(t *testing.T) {
	b := &debug.BuildInfo{GoVersion: "go1.26.1", Settings: []debug.BuildSetting{{Key: "GOOS", Value: "linux"}, {Key: "GOARCH", Value: "arm64"},
		{Key: "vcs.revision", Value: "0123456789abcdef"}, {Key: "vcs.time", Value: "2026-12-01T10:00:00Z"}, {Key: "vcs.modified", Value: "true"}}}
	b.Main.Version = "v1.2.3"
	if got, want := versionOf(b), "v1.2.3, commit 0123456789ab of 2026-12-01T10:00:00Z with changes, go1.26.1 linux/arm64"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestComplete(t *testing.T) {
	p, err := kong.New(&struct {
		Level string `enum:"info,warn" default:"info"`
		Up    struct {
			File  string `arg:"" optional:""`
			Plain bool   `short:"p"`
			Set   string `short:"s"`
		} `cmd:""`
		Rules struct{} `cmd:""`
		Old   struct{} `cmd:"" hidden:""`
		Tell  struct {
			Shell string `arg:"" enum:"bash,zsh"`
		} `cmd:""`
	}{})
	if err != nil {
		t.Fatal(err)
	}
	for line, want := range map[string]string{
		"":                 "rules tell up",
		"u":                "up",
		"up --p":           "--plain",
		"up --plain --l":   "--level",
		"up ":              "", // The shell proposes files.
		"up -p --level ":   "info warn",
		"--level warn r":   "rules",
		"tell ":            "bash zsh",
		"tell z":           "zsh",
		"up --set rules -": "--help --level --plain --set",
		"nosuch ":          "rules tell up",
	} {
		var out bytes.Buffer
		complete(&out, p.Model.Node, strings.Split(line, " "))
		if got := strings.Join(strings.Fields(out.String()), " "); got != want {
			t.Errorf("%q: got %q, want %q", line, got, want)
		}
	}
}

// A shell that evaluates the script asks the program itself.
func TestCompletionScripts(t *testing.T) {
	for shell, ask := range map[string]string{
		"bash": `COMP_WORDS=(prog ru); COMP_CWORD=1; _tributary_prog; echo "${COMPREPLY[*]}"`,
		"zsh":  `compadd() { shift; echo "$@" }; words=(prog ru); CURRENT=2; _tributary_prog`,
		"fish": `complete --do-complete "prog ru"`,
	} {
		if _, err := exec.LookPath(shell); err != nil {
			t.Logf("NOTE: no %s here: its script is not tried", shell)
			continue
		}
		define := "prog() { [ \"$1 $2\" = '--complete ru' ] && echo rules; }\n"
		if shell == "fish" {
			define = "function prog; test \"$argv\" = '--complete ru'; and echo rules; end\n"
		}
		out, err := exec.Command(shell, "-c", define+strings.ReplaceAll(completions[shell], "%[1]s", "prog")+ask).CombinedOutput()
		if err != nil || strings.TrimSpace(string(out)) != "rules" {
			t.Errorf("%s: got %q, %v, want rules", shell, out, err)
		}
	}
}
