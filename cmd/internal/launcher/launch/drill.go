package launch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"tributary/cluster/admin"
	"tributary/cmd/internal/local/rundir"
)

// drill is the launcher's side of --drill. The scripts kill themselves and compare their gradients, and report through
// files in a folder, which python/tributary/_checks/training/drill_folder.py describes. The zero value
// means no drill.
type drill struct {
	Steps  []int  `json:"steps"`
	Folder string `json:"folder"`
}

// checkDrill returns an error if --drill cannot work with the other flags.
func (c *Cmd) checkDrill() error {
	switch {
	case len(c.Drill) == 0:
		return nil
	case slices.Min(c.Drill) < 0:
		return fmt.Errorf("--drill %d: want steps from 0 on", slices.Min(c.Drill))
	case c.joins() || c.Host != "":
		return errors.New("--drill has to restart all processes of the job: " +
			"run it on one machine, without --host, --nats, --join and --creds")
	}
	return nil
}

// newDrill creates an empty folder for the drill within the run's folder.
func newDrill(steps []int, dir string) (drill, error) {
	if len(steps) == 0 {
		return drill{}, nil
	}
	folder, err := filepath.Abs(filepath.Join(dir, clusterDir, "drill"))
	if err != nil {
		return drill{}, err
	}
	if err := os.RemoveAll(folder); err != nil {
		return drill{}, err
	}
	return drill{steps, folder}, os.MkdirAll(folder, 0o700)
}

// variable returns the value of TRIBUTARY_RUN_DRILL.
func (d drill) variable() string {
	if d.Folder == "" {
		return ""
	}
	text, _ := json.Marshal(d) // Numbers and strings always encode.
	return string(text)
}

// killed reports, once for each kill, whether the drill has ended the process with this index.
func (d drill) killed(index int) bool {
	return d.Folder != "" && os.Remove(filepath.Join(d.Folder, fmt.Sprintf("restart-%d", index))) == nil
}

func (d drill) has(name string) bool {
	return d.Folder != "" && rundir.Exists(filepath.Join(d.Folder, name))
}

// keepAway waits while the others train without a killed process, and reports whether that process should start again.
func (d drill) keepAway(ctx context.Context, index int) bool {
	for d.has(fmt.Sprintf("away-%d", index)) && !d.has("exited") && ctx.Err() == nil {
		admin.Sleep(ctx, 50*time.Millisecond)
	}
	return ctx.Err() == nil && !d.has("differs")
}

// run runs a process, and runs it again whenever the drill has killed it. Any other failure during the takeover, or
// with the ranks of another process, becomes the drill's difference.
func (d drill) run(ctx context.Context, index int, once func() error) error {
	err := once()
	for d.killed(index) && d.keepAway(ctx, index) {
		err = once()
	}
	var over overShare
	isOver := d.Folder != "" && errors.As(err, &over)
	if err == nil || ctx.Err() != nil || !d.has("takeover") && !isOver || d.has("differs") {
		return err
	}
	killed := "another process"
	if d.has("takeover") {
		killed = "the leader"
	}
	text := fmt.Sprintf("drill: process %d failed after %s was killed, so the script does not survive a takeover: %v", index, killed, err)
	if isOver {
		text += "; " + over.reason() + "; " + repeatAdvice
	}
	return errors.Join(err, os.WriteFile(filepath.Join(d.Folder, "differs"), []byte(text), 0o600))
}

// noteExit tells the scripts that a process has ended for good, so that none of them waits for it.
func (d drill) noteExit() error {
	if d.Folder == "" {
		return nil
	}
	return os.WriteFile(filepath.Join(d.Folder, "exited"), nil, 0o600)
}

// difference returns an error if a restarted process has computed something else, or the takeover has failed.
func (d drill) difference() error {
	if d.Folder == "" {
		return nil
	}
	text, err := os.ReadFile(filepath.Join(d.Folder, "differs"))
	if err != nil {
		return nil // If the file is only unreadable, the run still fails, because its step has not passed.
	}
	return errors.New(string(text))
}

// missed returns an error if no job has passed one of the drill's steps.
func (d drill) missed() error {
	for _, step := range d.Steps {
		files, err := os.ReadDir(d.Folder)
		if err != nil {
			return err
		}
		passed := func(f os.DirEntry) bool { return strings.HasSuffix(f.Name(), fmt.Sprintf(".%d.same", step)) }
		if !slices.ContainsFunc(files, passed) {
			return fmt.Errorf("--drill %d has tested nothing: "+
				"want a step that this run trains with tributary.wrap, Optimizer, run_nodes, Trainer or Lightning", step)
		}
	}
	return nil
}
