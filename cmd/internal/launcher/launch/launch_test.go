package launch

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/core/protocol"
	"tributary/internal/core/watch"
)

func TestRunRefusesMistakes(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, name := range []string{"train.py", "up/" + rundir.JobFile, "up/" + rundir.LogFile, "mine/cluster/notes"} {
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, nil, 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for want, change := range map[string]func(*Cmd){
		"the script is missing":            func(c *Cmd) { c.Script = nil },
		"trian.py does not exist":          func(c *Cmd) { c.Script = []string{"trian.py"} },
		"want 1 or more processes":         func(c *Cmd) { c.Nproc = 0 },
		"such as my-model":                 func(c *Cmd) { c.Job = "My model" },
		"leave out one of them":            func(c *Cmd) { c.Host, c.NATS = "127.0.0.1", "nats://127.0.0.1:0" },
		"--fresh would delete the job":     func(c *Cmd) { c.Fresh, c.UntilFinished, c.Machines = true, true, "localhost" },
		"--fresh does not delete":          func(c *Cmd) { c.Fresh, c.NATS = true, "nats://127.0.0.1:0" },
		"name the interpreter":             func(c *Cmd) { c.Python = "./no-python" },
		"holds a run of tributary up":      func(c *Cmd) { c.Fresh, c.Dir = true, "up" },
		"was not created by tributary run": func(c *Cmd) { c.Fresh, c.Dir = true, "mine" },
		"--drill -1: want steps":           func(c *Cmd) { c.Drill = []int{3, -1} },
		"run it on one machine":            func(c *Cmd) { c.Drill, c.Host = []int{3}, "127.0.0.1" },
		"--replicas 3: want 1 or 2":        func(c *Cmd) { c.Replicas = 3 },
		"--replicas 2 needs two servers":   func(c *Cmd) { c.Replicas = 2 },
		"--notice -1s: want":               func(c *Cmd) { c.Notice, c.Machines = new(-time.Second), "127.0.0.1,127.0.0.2" },
		"--min-machines 2: want 3 to 5":    func(c *Cmd) { c.MinMachines, c.Machines = 2, "a,b,c,d,e" },
		"--min-machines 4: want 2 to 3":    func(c *Cmd) { c.MinMachines, c.Machines = 4, "a,b,c" },
		"--max-restarts -1: want 0":        func(c *Cmd) { c.MaxRestarts = new(-1) },
		"--step-timeout 5ms: want 1s":      func(c *Cmd) { c.StepTimeout = new(5 * time.Millisecond) },
	} {
		c := &Cmd{Nproc: 1, Python: self, Script: []string{"train.py"}}
		change(c)
		if err := c.Run(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	if rundir.Exists("runs") || !rundir.Exists("mine/cluster/notes") {
		t.Error("a refused command has changed files")
	}
}

func TestJobNameOf(t *testing.T) {
	for text, want := range map[string]string{"train": "train", "_Fine Tune.v2": "fine-tune-v2", "训练": "job", strings.Repeat("a", 70): strings.Repeat("a", 63)} {
		if got := jobNameOf(text); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

// Scripts get the credentials of their cluster and none of another, and the user's number of threads wins.
func TestScriptEnvironment(t *testing.T) {
	l := &launcher{cmd: &Cmd{Nproc: 4, Ranks: 4}, cluster: &runCluster{access: cli.Broker{NATS: "nats://here", Cluster: cli.Cluster{Token: "secret"}}}}
	env := l.environment([]string{"TRIBUTARY_CA=other.pem", "TRIBUTARY_TOKEN=other", "OMP_NUM_THREADS=7"}, 2)
	if text := strings.Join(env, " "); strings.Contains(text, "=other") || !strings.Contains(text, "TRIBUTARY_TOKEN=secret") {
		t.Errorf("credentials: %s", text)
	}
	if share := slices.Index(env, "OMP_NUM_THREADS=1"); share < 0 || share > slices.Index(env, "OMP_NUM_THREADS=7") {
		t.Errorf("threads: %s", env)
	}
	env = l.environment([]string{"PMI_SIZE=8", "OMPI_COMM_WORLD_SIZE=8", "WORLD_SIZE=8", "LOCAL_RANK=8", "RANK_OF_LORA=9"}, 2)
	if text := strings.Join(env, " "); strings.Contains(text, "=8") || !strings.Contains(text, "RANK_OF_LORA=9") {
		t.Errorf("variables of a process group: %s", text)
	}
}

func TestCopyLines(t *testing.T) {
	long := strings.Repeat("x", longestLine)
	for _, c := range []struct{ in, out, exception string }{
		{"a\n\nb", "> a\n> \n> b\n", ""},
		{"1%\r2%\r\n", "> 1%\r> 2%\r\n", ""},
		{long + "y\n", "> " + long + "\n> y\n", ""},
		{"Traceback (most recent call last):\n  File\nKeyError: 1\nbye\n", "> Traceback (most recent call last):\n>   File\n> KeyError: 1\n> bye\n", "KeyError: 1"},
	} {
		var out strings.Builder
		if exception := new(console).copyLines(&out, "> ", strings.NewReader(c.in)); out.String() != c.out || exception != c.exception {
			t.Errorf("%.40q: got %.80q and %q", c.in, out.String(), exception)
		}
	}
}

func TestIgnoredExceptionIsNotTheScripts(t *testing.T) {
	const traceback = "Traceback (most recent call last):\n  File\n"
	in := traceback + "KeyError: 1\nException ignored in: <function Optimizer.__del__>\n" + traceback + "AttributeError: x\n"
	if exception := new(console).copyLines(new(strings.Builder), "", strings.NewReader(in)); exception != "KeyError: 1" {
		t.Errorf("got %q", exception)
	}
}

func TestIgnoredFlags(t *testing.T) {
	c := &Cmd{Port: 1, Dir: "runs/a"}
	if got := c.ignoredFlags(); got != "" {
		t.Errorf("with a cluster of its own: got %q", got)
	}
	c.NATS = "nats://127.0.0.1:0"
	if got := c.ignoredFlags(); !strings.Contains(got, "ignoring --port and --dir") {
		t.Errorf("got %q", got)
	}
}

func TestFullTablesAdviseTheScriptsSetting(t *testing.T) {
	terms := &protocol.Terms{Job: "ads", EmbeddingMemory: 1 << 20}
	got := haltedError("ads", &watch.Status{Reason: terms.FullReasonFor(5 << 20), Embeddings: &watch.Embeddings{Limit: 1 << 20, Used: 5}}).Error()
	if !strings.Contains(got, `settings={"embedding_memory": "8MiB"}`) || strings.Contains(got, " resume ads") {
		t.Errorf("got %q", got)
	}
}
