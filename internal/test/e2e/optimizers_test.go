package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// ordersTable writes a table whose first column, class, follows from the others, and returns its path.
func ordersTable(t *testing.T) string {
	draw := rand.New(rand.NewPCG(1, 2))
	text := []byte("class,price,discount,channel\n")
	for i := range 400 {
		price, discount := 20+60*draw.Float64(), 10*draw.Float64()
		text = fmt.Appendf(text, "%t,%.2f,%.2f,%s\n", price-4*discount > 30, price, discount, []string{"web", "shop"}[i%2])
	}
	file := filepath.Join(t.TempDir(), "my.csv")
	closed(t, os.WriteFile(file, text, 0o600))
	return file
}

var (
	optimizerCommand = regexp.MustCompile(`(?m)^bin/tributary up --data my\.csv (.*?) +# ([\w-]+)`)
	aboveBaseline    = regexp.MustCompile(`test accuracy +([\d.]+) %.*\nbaseline +5\d\.\d\d %`)
)

// The README's command for each optimizer learns a table. Its flags give the same model in a cluster of processes, and
// in a simulation.
func TestFourOptimizersOfTheREADME(t *testing.T) {
	t.Parallel()
	readme, err := os.ReadFile("../../../README.md")
	closed(t, err)
	file := ordersTable(t)
	r := &rig{t: t, dir: t.TempDir(), port: "0", procs: map[string]*proc{}}
	r.startBroker()
	for i := range 3 {
		r.server(fmt.Sprint("ps-", i+1), "--lease-ttl", "1m")
	}
	var rules []string
	for _, command := range optimizerCommand.FindAllStringSubmatch(string(readme), -1) {
		rule := strings.ToLower(strings.ReplaceAll(command[2], "-", ""))
		rules = append(rules, rule)
		run := func(args ...string) *proc {
			return start(t, args[0]+"-"+rule, "ps", slices.Concat(args, []string{"--data", file}, strings.Fields(command[1]))...)
		}
		local := run("up", "--dir", filepath.Join(r.dir, rule)).succeeds()
		if !strings.Contains(local, ", "+rule+", ") || strings.Contains(local, "warning") {
			t.Errorf("want a run of %s without a warning:\n%s", rule, local)
		}
		submit := run("submit", "--nats", r.url, "--set", "name="+rule, "-o", filepath.Join(r.dir, rule+".safetensors"))
		submit.says("submitted", patience)
		for i := range 4 {
			start(t, fmt.Sprint(rule, "-", i), "worker", "run", "--nats", r.url, "--job", rule)
		}
		outputs := []string{local, submit.succeeds()}
		if rule != "adamw" {
			outputs = append(outputs, run("simulate", "--dir", filepath.Join(r.dir, "simulated-"+rule)).succeeds())
		}
		for _, out := range outputs {
			result := aboveBaseline.FindStringSubmatch(out)
			if result == nil {
				t.Fatalf("%s: want an accuracy and a baseline of about a half:\n%s", rule, out)
			}
			if percent, _ := strconv.ParseFloat(result[1], 64); percent < 90 || digestOf(t, out) != digestOf(t, local) {
				t.Errorf("%s: want 90 %% and the digest %s:\n%s", rule, digestOf(t, local), out)
			}
		}
	}
	if want := []string{"adamw", "fedadam", "fedyogi", "dsgd"}; !slices.Equal(rules, want) {
		t.Errorf("the README has commands for %q, want %q", rules, want)
	}
}
