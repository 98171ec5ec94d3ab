package e2e

import (
	"context"
	"encoding/binary"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"
)

// The example of go-api.md finds a cluster by gossip with a token, and trains as sites and as nodes.
func TestGoSitesAndNodes(t *testing.T) {
	t.Parallel()
	c := &crowd{t: t, dir: t.TempDir(), gossip: map[string]string{}, at: map[string]*proc{}}
	program := filepath.Join(c.dir, "example")
	if err := goBuild(program, false, "tributary/examples/cluster"); err != nil {
		t.Fatal(err)
	}
	read := func(name string) []byte {
		content, err := os.ReadFile(filepath.Join(c.dir, name))
		if err != nil {
			t.Fatal(err)
		}
		return content
	}
	start(t, "keys", "ps", "keys", filepath.Join(c.dir, "keys")).succeeds()
	secrets := []string{"GOSSIP_KEY=" + strings.TrimSpace(string(read("keys/gossip.key"))), "TOKEN=" + strings.TrimSpace(string(read("keys/token")))}
	c.broker()
	c.member("ps-1", "serve")
	ctx, cancel := context.WithTimeout(t.Context(), 4*patience)
	defer cancel()
	for name, mean := range map[string]float64{"sites": 1, "nodes": 3} {
		file, err := filepath.Abs("../../../examples/cluster/" + name + ".yaml")
		if err != nil {
			t.Fatal(err)
		}
		c.run("submit", "ps", "submit", file).succeeds()
		workers, ctx := errgroup.WithContext(ctx)
		for _, worker := range []string{"north", "south"} {
			workers.Go(func() error {
				cmd := exec.CommandContext(ctx, program, "-join", c.join[0], "-name", worker, name)
				cmd.Env = secrets
				output, err := cmd.CombinedOutput()
				t.Logf("%s of %s: %s", worker, name, output)
				return err
			})
		}
		if err := workers.Wait(); err != nil {
			t.Fatal(err)
		}
		c.run("model", "ps", "model", name, "-o", filepath.Join(c.dir, name+".safetensors")).succeeds()
		model := read(name + ".safetensors")
		if x := math.Float32frombits(binary.LittleEndian.Uint32(model[len(model)-4:])); !(math.Abs(float64(x)-mean) < 0.01) {
			t.Errorf("the %s reach %v, want %v", name, x, mean)
		}
	}
}
