package e2e

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"tributary/internal/test/tier"
)

// tunedScript scores its rate. In the folder $1 it lists the trials that it finished. If that folder has a file named
// kills, trial 5 kills its worker and trial 14 waits for ever, both only on their first attempt.
// The shell must not go on after tail, which ends by itself when the worker that reads its output has died.
const tunedScript = `
if [ -e "$1/kills" ]; then
	case $TRIBUTARY_TRIAL in
	5) mkdir "$1/worker" && kill -9 $PPID && exec tail -f /dev/null ;;
	14) mkdir "$1/waiting" && exec tail -f /dev/null ;;
	esac
fi
awk -v x="${2#--lr=}" 'BEGIN { print "loss=" (log(x) + 4) ^ 2 }'
echo $TRIBUTARY_TRIAL >> "$1/finished"
`

func TestTunedCommandSurvivesKills(t *testing.T) {
	tier.Long(t)
	calm, killed := t.TempDir(), t.TempDir()
	command := func(dir string) []string { return []string{"--", "sh", "-c", tunedScript, "sh", dir} }
	tune := func(dir string, more ...string) []string {
		return slices.Concat(strings.Fields("tune --over lr=1e-4..1 --trials 20 --set workers=2 --set servers=1 --dir"), []string{filepath.Join(dir, "run")}, more, command(dir))
	}
	start(t, "calm", "ps", tune(calm)...).succeeds()

	if err := os.WriteFile(filepath.Join(killed, "kills"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	p := start(t, "killed", "ps", tune(killed, "--processes")...)
	await(t, patience, p.output, func() bool { _, err := os.Stat(filepath.Join(killed, "waiting")); return err == nil })
	killChild(t, "ps-1")
	p.kill()
	p.exits(patience)
	none(t, patience)

	resume := []string{"up", "--resume", filepath.Join(killed, "run")}
	refused := start(t, "without the command", "ps", resume...)
	refused.says("runs only where it is typed", patience)
	refused.exits(patience)
	start(t, "resumed", "ps", append(resume, command(killed)...)...).succeeds()

	for _, name := range []string{"trials.csv", "best.json"} {
		want, _ := os.ReadFile(filepath.Join(calm, "run", name))
		if got, err := os.ReadFile(filepath.Join(killed, "run", name)); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s has (%v)\n%s\nwant\n%s", name, err, got, want)
		}
	}
	finished, _ := os.ReadFile(filepath.Join(killed, "finished"))
	for trial := range 20 {
		if n := strings.Count("\n"+strings.ReplaceAll(string(finished), "\n", "\n\n"), "\n"+strconv.Itoa(trial)+"\n"); n != 1 {
			t.Errorf("trial %d ran to its end %d times", trial, n)
		}
	}
}
