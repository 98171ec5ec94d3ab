package lab

import (
	"bytes"
	"fmt"
	"image/gif"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/base/rng"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/worker"
	"tributary/world"
)

// PlayCmd is the command `play`, which runs a trained reinforcement-learning policy and shows the results.
type PlayCmd struct {
	Models   []string `arg:"" name:"model" help:"Model file of a job with a world, or the folder of its run. Of several, the newest is played." placeholder:"MODEL.safetensors"`
	Out      string   `short:"o" help:"Write the first episode as an animation (.gif), or all transitions for world.stored (.csv)." placeholder:"FILE"`
	Episodes int      `short:"n" default:"10" help:"Episodes or samples."`
	Sample   bool     `help:"Sample actions instead of taking the most likely one."`
	Seed     uint64   `default:"1" help:"Seed of the episodes."`
	Set      []string `help:"Change the world, as in --set world.hyper.agents=2; may be repeated." sep:"none" placeholder:"KEY=VALUE"`
	rundir.OutputFlags
}

const (
	maxEpisodes    = 2000
	listedEpisodes = 20
)

// Run runs episodes of the trained policy, or draws samples from it, and prints or saves them.
func (c *PlayCmd) Run() error { return c.play(cli.Out) }

func (c *PlayCmd) play(out io.Writer) error {
	if c.Episodes < 1 || c.Episodes > maxEpisodes {
		return fmt.Errorf("--episodes: got %d, want 1 to %d", c.Episodes, maxEpisodes)
	}
	path, err := newestModel(c.Models)
	if err != nil {
		return err
	}
	output := rundir.Output{Path: c.Out, Kind: rundir.KindMoves}
	if strings.EqualFold(filepath.Ext(c.Out), ".gif") {
		output.Kind = rundir.KindFilm
	}
	if err := c.CheckOutputs("-o", []string{path}, output); err != nil {
		return err
	}
	p, err := worker.OpenPolicy(path, c.change)
	if err != nil {
		return err
	}
	if p.Name == world.Logged {
		return fmt.Errorf("%s was trained on a log, which has no simulator: name a world of its shape with --set world=NAME, "+
			"or load the file into your own program (docs/research/policies.md#stored-rollouts)", path)
	}
	lines, k := []string{path + " in " + p.Name}, rng.New(c.Seed, "play")
	if game, ok := p.World.(world.Player); ok {
		episodes := game.Play(p.Models.Now, c.Episodes, k, !c.Sample)
		if lines = append(lines, listEpisodes(episodes)...); c.Out != "" {
			lines, err = append(lines, "wrote "+c.Out), c.save(p.Name, game, episodes)
		}
	} else if c.Out != "" {
		err = fmt.Errorf("-o: %s has no transitions to draw or store: leave it out to print samples", p.Name)
	} else if teller, ok := p.World.(world.Sampler); ok {
		lines = append(lines, teller.Tell(p.Models, c.Episodes, k)...)
	}
	if err != nil {
		return err
	}
	if err := p.Err(); err != nil {
		return fmt.Errorf("%w: %s compares a policy with the one that its job began with; give that model's current path with --set model.init=FILE", err, p.Name)
	}
	_, err = fmt.Fprintln(out, strings.Join(lines, "\n"))
	return err
}

func (c *PlayCmd) change(s *job.Spec) error {
	for _, set := range c.Set {
		if key, _, _ := strings.Cut(set, "="); key != "world" && key != "world.name" && key != "model.init" && !strings.HasPrefix(key, "world.hyper") {
			return fmt.Errorf("--set %s: a trained policy takes model.init and world.hyper only", set)
		}
	}
	return jobfile.Apply(s, c.Set...)
}

// newestModel returns the most recently written of the paths, so that runs/*/model.safetensors selects the latest run.
func newestModel(paths []string) (newest string, _ error) {
	when, folder := time.Time{}, false
	for _, path := range paths {
		info, err := os.Stat(path)
		if err != nil {
			return "", err
		}
		if !info.ModTime().Before(when) {
			newest, when, folder = path, info.ModTime(), info.IsDir()
		}
	}
	if !folder {
		return newest, nil
	}
	path := filepath.Join(newest, rundir.ModelFile)
	if _, err := os.Stat(path); err != nil {
		return "", fmt.Errorf("%s has no %s: want a model file, or the folder of a run that has finished", newest, rundir.ModelFile)
	}
	return path, nil
}

func listEpisodes(all []world.Episode) (lines []string) {
	sum := 0.0
	for i, e := range all {
		end := "time limit"
		if e[len(e)-1].Terminated {
			end = "terminated"
		}
		if sum += e.Return(); i < listedEpisodes {
			lines = append(lines, fmt.Sprintf("episode %2d  return %8.2f  %3d moves, %s", i, e.Return(), len(e), end))
		}
	}
	return append(lines, fmt.Sprintf("mean of %d: %.2f", len(all), sum/float64(len(all))))
}

func (c *PlayCmd) save(name string, game world.Player, episodes []world.Episode) (err error) {
	var b bytes.Buffer
	switch strings.ToLower(filepath.Ext(c.Out)) {
	case ".csv":
		err = world.WriteMoves(&b, episodes)
	case ".gif":
		frames := game.Film(episodes[0])
		if frames == nil {
			return fmt.Errorf("-o %s: %s has no picture: want a .csv file for its transitions", c.Out, name)
		}
		err = gif.EncodeAll(&b, animate(frames))
	default:
		err = fmt.Errorf("-o %s: want a .gif file for an animation, or a .csv file for the transitions", c.Out)
	}
	if err != nil {
		return err
	}
	return rundir.SaveBytes(c.Out, b.Bytes())
}
