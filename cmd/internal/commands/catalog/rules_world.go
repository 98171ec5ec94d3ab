package catalog

import (
	"fmt"
	"io"

	"tributary/world"
)

// printWorlds lists the worlds (environments for reinforcement learning), or explains the named one.
func (c *RulesCmd) printWorlds(w io.Writer) error {
	describe := func(name string) (described, error) { return describeWorld(name), nil }
	return c.list(w, world.Names(), world.ErrUnknown, describe, "A job file names one as world: NAME; tributary up --set world=NAME trains in it. More on one: tributary rules --world NAME")
}

// describeWorld describes a world in the same form as an objective.
func describeWorld(name string) *objectiveInfo {
	d, _ := world.Find(name)
	x := &objectiveInfo{Name: name, Doc: d.Doc, Formula: fmt.Sprintf("Defaults: games %d, steps %d, epochs %d.", d.Games, d.Steps, d.Epochs), section: "world"}
	for _, h := range d.Hypers {
		x.Hypers = append(x.Hypers, hyperInfo{h.Name, h.Default, h.Range(), h.Doc})
	}
	return x
}
