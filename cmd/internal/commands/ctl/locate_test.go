package ctl

import (
	"fmt"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/alecthomas/kong"

	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/local/rundir"
	"tributary/comm/broker"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// parseInto fills a command from a command line, and returns its help.
func parseInto(t *testing.T, command any, line string) string {
	var help strings.Builder
	parser, err := kong.New(command, kong.DefaultEnvars("TRIBUTARY"), kong.Writers(&help, &help))
	must(t, err)
	parsed, err := parser.Parse(strings.Fields(line))
	must(t, err)
	must(t, parsed.PrintUsage(false))
	return help.String()
}

// makeRuns creates runs in a new working directory, where no default broker answers. Only runs/live is active.
func makeRuns(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, dir := range []string{
		"runs/live/cluster/ps-1/a", "runs/old/cluster/ps-1/b", "runs/two/cluster/ps-1/b", "runs/two/cluster/ps-2/c",
		"elsewhere/cluster/ps-1/d", "jobless/cluster/ps-1", "empty",
	} {
		must(t, os.MkdirAll(dir, 0o700))
	}
	activate(t, "live")
	usual := defaultBroker
	defaultBroker = netip.AddrPort{}
	t.Cleanup(func() { defaultBroker = usual })
}

func activate(t *testing.T, name string) {
	unlock, err := rundir.Lock("runs/" + name)
	must(t, err)
	t.Cleanup(func() { must(t, unlock()) })
	must(t, rundir.WriteBrokers("runs/"+name, "nats://"+name))
}

// expectLocation calls locate for a command line, and compares the outcome with want.
func expectLocation(t *testing.T, q query, line, want string) {
	t.Helper()
	var c struct {
		Job string `arg:"" optional:""`
		follow.ClusterFlags
	}
	parseInto(t, &c, line)
	if c.Job != "" {
		q.job = &c.Job
	}
	at, err := locate(&c.ClusterFlags, q)
	var got string
	switch {
	case err != nil:
		got = "fails: " + err.Error()
	case at.ended != nil:
		got = fmt.Sprintf("reads %q in %s", c.Job, at.ended.Dir)
	case at.runs != nil:
		got = fmt.Sprintf("lists %d runs", len(at.runs))
	case c.Advice != "":
		got = "waits: " + c.Advice
	default:
		got = fmt.Sprintf("asks %q for %q", c.NATS, c.Job)
	}
	if !strings.HasPrefix(got, want) {
		t.Errorf("%q %s; want: %s", line, got, want)
	}
}

func TestLocate(t *testing.T) {
	makeRuns(t)
	needsCluster := query{instead: startAgain}
	for _, c := range []struct {
		query
		line, want string
	}{
		{query{}, "a", `asks "nats://live" for "a"`},
		{query{}, "a --wait 1m", `asks "nats://live" for "a"`},
		{query{}, "a --nats other", `asks "other" for "a"`},
		{query{}, "c", `reads "c" in runs/two`},
		{query{}, "b", `waits: runs/old and runs/two each have a job "b"`},
		{query{}, "x", `waits: runs/ has no job "x"; there is "a" in runs/live, "b" in runs/old`},
		{needsCluster, "c", "waits: the run in runs/two has ended"},

		{query{}, "elsewhere/", `reads "d" in elsewhere`},
		{query{}, "runs/live --nats other", `asks "nats://live" for "a"`},
		{query{}, "runs/two", "fails: the run in runs/two has the jobs b, c: choose one, as in runs/two/b"},
		{query{}, "runs/two/b", `reads "b" in runs/two`},
		{query{}, "runs/two/x", `fails: runs/two/x has no run of a script; there is "b" in runs/two and "c"`},
		{query{}, "./empty", `fails: empty has no run of a script; there is "a" in runs/live`},
		{query{}, "./jobless", "fails: the run in jobless has no job"},
		{needsCluster, "runs/old --nats other", "fails: the run in runs/old has ended"},

		{query{}, "", `asks "nats://live"`},
		{query{}, "--wait 30s", "waits: "},
		{query{allRuns: true}, "", "lists 3 runs"},
		{query{allRuns: true}, "--wait 30s", "waits: "},
		{query{allRuns: true}, "--nats other", `asks "other"`},
	} {
		expectLocation(t, c.query, c.line, c.want)
	}
	activate(t, "old")
	expectLocation(t, query{}, "", "waits: several runs are active, so add the flags of one: --nats nats://live for runs/live, or --nats nats://old")
	t.Setenv("TRIBUTARY_WAIT", "1m")
	expectLocation(t, query{allRuns: true}, "", "waits: ")
}

func startDefaultBroker(t *testing.T, o broker.Options) {
	b, err := broker.Start(o)
	must(t, err)
	t.Cleanup(func() { must(t, b.Close()) })
	defaultBroker = netip.MustParseAddrPort(strings.TrimPrefix(b.URL(), "nats://"))
}

func TestBrokerOfAnotherUserDoesNotHideRuns(t *testing.T) {
	makeRuns(t)
	const run, cluster = `asks "nats://live" for "a"`, `asks "" for "a"`
	for _, c := range []struct{ demanded, given, want string }{
		{"theirs", "", run}, {"theirs", "mine", run}, {"", "", run}, {"", "mine", run}, {"mine", "mine", cluster},
	} {
		startDefaultBroker(t, broker.Options{Token: c.demanded})
		flags := &follow.ClusterFlags{}
		flags.Token = cli.Secret(c.given)
		job := "a"
		_, err := locate(flags, query{job: &job})
		if got := fmt.Sprintf("asks %q for %q", flags.NATS, job); err != nil || got != c.want {
			t.Errorf("%+v: got %s, %v", c, got, err)
		}
	}
}

func TestDefaultBrokerWinsOverNamesButNotOverFolders(t *testing.T) {
	makeRuns(t)
	t.Setenv("XDG_STATE_HOME", t.TempDir())
	startDefaultBroker(t, broker.Options{OwnToken: broker.TokenOfUser})
	expectLocation(t, query{}, "a", `asks "" for "a"`)
	expectLocation(t, query{allRuns: true}, "", `asks ""`)
	expectLocation(t, query{}, "runs/live", `asks "nats://live" for "a"`)
}

func TestExplainTellsFilesFromRuns(t *testing.T) {
	makeRuns(t)
	must(t, os.WriteFile("runs/two/c", nil, 0o600))
	for arg, want := range map[string]bool{
		"-": true, "job.yaml": true, "missing/job": true, "runs/two/c": true,
		"a": false, "runs/old": false, "runs/two/b": false,
	} {
		if got := (&ExplainCmd{Of: arg}).namesFile(); got != want {
			t.Errorf("%s is a file: %v", arg, got)
		}
	}
}

func TestHelpShowsTheTimeoutThatApplies(t *testing.T) {
	var (
		status  StatusCmd
		stop    StopCmd
		remove  DeleteCmd
		restore RestoreCmd
	)
	for _, c := range []struct {
		command any
		timeout *time.Duration
		shown   string
		least   time.Duration
	}{
		{&status, &status.Timeout, "5s", time.Second},
		{&stop, &stop.Timeout, "30s", 30 * time.Second},
		{&remove, &remove.Timeout, "30s", 30 * time.Second},
		{&restore, &restore.Timeout, "1m", time.Minute},
	} {
		help := parseInto(t, c.command, "job --timeout 1s")
		if !strings.Contains(help, "--timeout="+c.shown) || *c.timeout != c.least {
			t.Errorf("%T waits %v, and its help is:\n%s", c.command, *c.timeout, help)
		}
	}
}
