// Package flower implements `tributary flower`, which runs unchanged Flower apps. It checks the flags, and then becomes
// a Python process that runs python/tributary/_flower.
package flower

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"tributary/cmd/internal/local/rundir"
	"tributary/comm"
	"tributary/job"
)

// Cmd groups the commands for Flower apps.
type Cmd struct {
	Simulate SimulateCmd `cmd:"" help:"Simulate a Flower app on this machine."`
	Server   ServerCmd   `cmd:"" help:"Run a Flower app's ServerApp for real sites."`
	Site     SiteCmd     `cmd:"" help:"Run a Flower app's ClientApp at a real site."`
}

// appFlags name the app and its interpreter.
type appFlags struct {
	App    string `json:"app" arg:"" help:"The app's folder, which has its pyproject.toml."`
	Python string `json:"-" help:"Interpreter of the app (default: the one that has the package installed, or python3)." placeholder:"PROGRAM"`
}

// studyFlags are those of the commands that run the ServerApp.
type studyFlags struct {
	Dir       string   `json:"dir" help:"Folder of the study. The same command resumes from it." required:"" placeholder:"DIR" env:"-"`
	RunConfig []string `json:"run_config" help:"Values that replace those in pyproject.toml, as for flwr run: \"lr=0.1 name='a'\", or a TOML file." sep:"none" placeholder:"PAIRS" env:"-"`
	Seed      *uint32  `json:"seed" help:"Seed of the global random generators of the server and the nodes (default: 0). A real server takes it only with --reproducible." placeholder:"N" env:"-"`
	NoResume  bool     `json:"no_resume" help:"Record nothing, so that the study takes no disk and cannot resume." env:"-"`
}

// linkFlags name a job and its broker. They become flags of the Go worker, which also reads the environment.
type linkFlags struct {
	Job   string `json:"job" help:"Name of the job, by which the server and its sites find each other." required:"" placeholder:"NAME" env:"-"`
	Creds string `json:"creds" help:"Credentials file from the command keys, which also has the broker's address." type:"existingfile" placeholder:"FILE"`
	NATS  string `json:"nats" name:"nats" help:"Address of the NATS broker (default: found in --creds, else nats://127.0.0.1:4222)." placeholder:"URL"`
}

func (f linkFlags) check() error {
	if err := comm.ValidToken(f.Job); err != nil {
		return fmt.Errorf("--job: %w", err)
	}
	return nil
}

// SimulateCmd runs a ServerApp with simulated nodes.
type SimulateCmd struct {
	appFlags
	Nodes     int `json:"nodes" help:"Number of nodes." required:"" placeholder:"N" env:"-"`
	Processes int `json:"processes" help:"Nodes that compute at a time, each in a process with one thread and one of the GPUs. The result is the same for any number." default:"1" env:"-"`
	studyFlags
}

// Run replaces this process by the simulation.
func (c *SimulateCmd) Run() error {
	if c.Nodes < 1 || c.Processes < 1 {
		return fmt.Errorf("--nodes is %d and --processes is %d: want 1 or more of each", c.Nodes, c.Processes)
	}
	// Flower copies each array several times. By default glibc returns that memory after each message, and faulting it
	// in again takes half of a round with a large model. So each process keeps up to 1 GiB of what it has freed.
	return c.become("simulate", c, "MALLOC_MMAP_THRESHOLD_=33554432", "MALLOC_TRIM_THRESHOLD_=1073741824")
}

// ServerCmd runs a ServerApp for real sites.
type ServerCmd struct {
	appFlags
	Sites []string `json:"sites" help:"Names of the sites. Their order decides the node IDs." required:"" placeholder:"NAME" env:"-"`
	studyFlags
	Reproducible bool   `json:"reproducible" help:"Use the simulation's public seeds, and wait for all sites without a timeout. Noise for privacy could then be removed." env:"-"`
	MaxReply     string `json:"-" help:"Size above which a site's reply is refused, to protect this machine's memory." default:"2GiB" placeholder:"SIZE" env:"-"`
	linkFlags
}

// Run replaces this process by the server.
func (c *ServerCmd) Run() error {
	if c.Seed != nil && !c.Reproducible {
		return errors.New("--seed would make the server's noise known: add --reproducible, or leave it out")
	}
	var limit job.Bytes
	if err := limit.UnmarshalText([]byte(c.MaxReply)); err != nil || limit <= 0 {
		return fmt.Errorf("--max-reply is %q: want a size such as 8GiB", c.MaxReply)
	}
	if err := c.check(); err != nil {
		return err
	}
	return c.become("server", struct {
		*ServerCmd
		Limit int64 `json:"max_reply"`
	}{c, int64(limit)})
}

// SiteCmd runs a ClientApp at a real site.
type SiteCmd struct {
	appFlags
	NodeConfig     []string `json:"node_config" help:"The node's configuration, as for flower-supernode: \"partition-id=0 num-partitions=3\"." sep:"none" placeholder:"PAIRS" env:"-"`
	Name           string   `json:"name" help:"The site's name (default: the one in --creds)." placeholder:"NAME" env:"-"`
	Dir            string   `json:"dir" help:"Folder for the site's Context.state and its latest replies (default: ~/.local/state/tributary/sites)." placeholder:"DIR" env:"-"`
	Reproducible   bool     `json:"reproducible" help:"Use the simulation's public seeds, and one thread. Noise for privacy could then be removed." env:"-"`
	ResetLostState bool     `json:"reset_lost_state" help:"Continue although the folder lacks the site's latest Context.state." env:"-"`
	linkFlags
}

// Run replaces this process by the site.
func (c *SiteCmd) Run() error {
	if err := c.check(); err != nil {
		return err
	}
	if c.Reproducible {
		return c.become("site", c, "OMP_NUM_THREADS=1")
	}
	return c.become("site", c)
}

// program starts the package without the working directory in its search path, as Flower's own commands do.
const program = `import importlib.util, sys
sys.path[:] = [x for x in sys.path if x]
if not importlib.util.find_spec("tributary"):
    sys.exit(f"tributary: {sys.executable} lacks the package tributary: install it there, or name another interpreter with --python")
from tributary._flower.command import main
main(sys.argv.pop())`

// become replaces this process by Python, which runs a command. The variables in defaults apply unless they are set.
func (f appFlags) become(command string, flags any, defaults ...string) error {
	python, err := exec.LookPath(cmp.Or(f.Python, "python3"))
	if err != nil {
		return fmt.Errorf("%w: name the interpreter with --python", err)
	}
	text, err := json.Marshal(flags)
	if err != nil {
		return err
	}
	// The flags may hold secrets, and any user can read a process's arguments.
	if err := os.Setenv("TRIBUTARY_FLOWER_FLAGS", string(text)); err != nil {
		return err
	}
	defaults = append(defaults, "PYTHONHASHSEED=0", "FLWR_TELEMETRY_ENABLED=0")
	if self, err := os.Executable(); err == nil && rundir.Exists(filepath.Join(filepath.Dir(self), "worker")) {
		defaults = append(defaults, "TRIBUTARY_WORKER="+filepath.Join(filepath.Dir(self), "worker"))
	}
	environment := os.Environ()
	for _, entry := range defaults {
		name, _, _ := strings.Cut(entry, "=")
		if _, isSet := os.LookupEnv(name); !isSet {
			environment = append(environment, entry)
		}
	}
	return fmt.Errorf("starting %s: %w", python, syscall.Exec(python, []string{python, "-c", program, command}, environment))
}
