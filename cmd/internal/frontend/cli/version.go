package cli

import (
	"cmp"
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/alecthomas/kong"
)

// versionFlag adds --version to every program.
type versionFlag struct {
	Version kong.VersionFlag `help:"Print version, commit and Go version, and exit." env:"-"`
}

type versionCmd struct{}

// Run prints the same line as --version.
func (versionCmd) Run(k *kong.Kong) error {
	_, err := fmt.Fprintln(k.Stdout, k.Model.Vars()["version"])
	return err
}

// release and builtFrom are this program's version and Git commit. The Makefile and python/tools/backend.py set them with
// -ldflags -X, because Go records no commit in a linked Git worktree or with -buildvcs=false.
var release, builtFrom string

// Release returns the release and the commit of this program in one word, as in 0.2.0+f6fb9ed, for lists of processes.
func Release() string {
	commit := builtFrom
	if b, ok := debug.ReadBuildInfo(); ok && commit == "" {
		for _, s := range b.Settings {
			if s.Key == "vcs.revision" {
				commit = s.Value
			}
		}
	}
	return strings.TrimSuffix(fmt.Sprintf("%s+%.7s", cmp.Or(release, "devel"), commit), "+")
}

// version describes the source and the Go version of this program, from its build information.
func version() string {
	b, ok := debug.ReadBuildInfo()
	if !ok {
		return "unknown, " + runtime.Version()
	}
	return versionOf(b)
}

func versionOf(b *debug.BuildInfo) string {
	set := map[string]string{}
	for _, s := range b.Settings {
		set[s.Key] = s.Value
	}
	commit := cmp.Or(builtFrom, "unknown")
	if r := set["vcs.revision"]; r != "" && builtFrom == "" {
		commit = fmt.Sprintf("%.12s of %s", r, set["vcs.time"])
	}
	if set["vcs.modified"] == "true" && builtFrom == "" {
		commit += " with changes"
	}
	return fmt.Sprintf("%s, commit %s, %s %s/%s", cmp.Or(release, b.Main.Version, "(devel)"), commit, b.GoVersion, set["GOOS"], set["GOARCH"])
}
