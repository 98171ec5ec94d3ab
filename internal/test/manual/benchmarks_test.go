package manual

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"tributary/internal/test/pagetest"
)

// measuredPart matches a part of a page that is written from figures.json, and captures its name.
var measuredPart = regexp.MustCompile(`(?s)<!--figures:(\w+)-->\n.*?<!--end-->`)

// The measured tables are those of figures.json. After `make figures`, run this test with -update.
func TestBenchmarkTables(t *testing.T) {
	m := readMeasurements(t)
	for page, parts := range map[string]map[string]string{
		"../README.md": {"headline": m.headline()},
		"benchmarks.md": {
			"system": m.system(), "steps": m.steps(), "run": m.wholeRun(), "machines": m.machines(), "links": m.links(),
			"losses": m.losses(), "notices": m.notices(), "returns": m.returns(), "memory": m.memory(),
		},
	} {
		text := measuredPart.ReplaceAllStringFunc(read(t, page), func(old string) string {
			name := measuredPart.FindStringSubmatch(old)[1]
			part, ok := parts[name]
			if !ok {
				t.Fatalf("%s has an unknown or repeated part figures:%s", page, name)
			}
			delete(parts, name)
			return fmt.Sprintf("<!--figures:%s-->\n%s\n<!--end-->", name, part)
		})
		for name := range parts {
			t.Errorf("%s lacks the part figures:%s", page, name)
		}
		pagetest.Keep(t, page, text)
	}
}

// table is a table in Markdown.
type table struct{ strings.Builder }

// newTable starts a table whose first columns hold text, and whose others hold figures.
func newTable(textColumns int, heads ...string) *table {
	t := &table{}
	rules := slices.Concat(slices.Repeat([]string{"---"}, textColumns), slices.Repeat([]string{"---:"}, len(heads)-textColumns))
	fmt.Fprintf(t, "| %s |\n| %s |\n", strings.Join(heads, " | "), strings.Join(rules, " | "))
	return t
}

func (t *table) add(cells ...any) {
	for _, cell := range cells {
		fmt.Fprintf(t, "| %v ", cell)
	}
	t.WriteString("|\n")
}

func (m *measurements) system() string {
	var systems []measuredSystem
	rows := map[measuredSystem][]string{}
	for _, name := range slices.Sorted(maps.Keys(m.Rows)) {
		s := cmp.Or(m.Rows[name].System, m.measuredSystem)
		if rows[s] == nil {
			systems = append(systems, s)
		}
		rows[s] = append(rows[s], "`"+name+"`")
	}
	if len(systems) == 1 {
		rows[systems[0]] = []string{"all"}
	}
	t := newTable(4, "version", "torch", "Linux on", "rows")
	for _, s := range systems {
		t.add(s.Version, s.Torch, fmt.Sprintf("%s, %d cores, %d GiB", s.Processor, s.Cores, s.MemoryGiB), strings.Join(rows[s], ", "))
	}
	load := "The cores were idle before each run."
	if busy := m.busyRows(); busy != nil {
		load = "Other work kept the cores busy in `" + strings.Join(busy, "`, `") + "`. They were idle before all other runs."
	}
	return fmt.Sprintf("%s\n%s\n", t, load)
}

// headline returns the README's table. With the cores of a fast link, the README has five figures.
func (m *measurements) headline() string {
	t := newTable(2, "setting", "baseline, over gloo", "speed, baseline = 1")
	add := func(setting, row, ours, baseline, baselineWhat string) {
		speed := m.values(row, baseline+" step").over(m.values(row, ours+" step"))
		t.add(setting+"; "+m.model(row), baselineWhat, fmt.Sprintf("%.2f", speed.median()))
	}
	add("4 machines without failures, in bfloat16", "machines:bf16:default", "bf16:default", "ddp", "DDP")
	preempted := fmt.Sprintf("one of 4 machines loses power every %g minutes; %s", m.setting("losses", "period")/60, m.model("losses"))
	t.add(preempted, "DDP without failures", fmt.Sprintf("%.2f", m.keptShares("spot:default").mean()))
	t.add("elastic torchrun under those failures", "DDP without failures", fmt.Sprintf("%.2f", m.keptShares(fairTorchrun).mean()))
	add("DiLoCo between two sites", "links:diloco", "diloco", "local-sgd", "local SGD")
	return t.String()
}

func (m *measurements) steps() string {
	t := newTable(2, "parameters, workers", "connection", "runs", "ms per step", "speed, bare = 1")
	for _, size := range [][2]string{{"steps:1M", "1 M, 1"}, {"steps:25M", "25 M, 2"}} {
		bare := m.values(size[0], "bare step")
		for _, way := range [][2]string{{"bare", "bare"}, {"shared", "shared memory"}, {"tcp", "TCP"}, {"tls", "TLS"}, {"off", "broker"}} {
			ours := m.values(size[0], way[0]+" step")
			t.add(size[1], way[1], len(ours), ours, bare.over(ours))
		}
	}
	return t.String()
}

func (m *measurements) wholeRun() string {
	const row = "whole-run"
	t := newTable(1, "script", "runs", "run, s", "DDP, s", "speed, DDP = 1", "start, s", "DDP, s", "end, s", "DDP, s")
	for _, form := range [][2]string{{"trainer", "`Trainer`"}, {"lightning", "Lightning"}, {"loop", "own loop"}} {
		ours := func(part string) sample { return m.values(row, form[0]+":ours "+part) }
		ddp := func(part string) sample { return m.values(row, form[0]+":ddp "+part) }
		run := ours("run")
		t.add(form[1], len(run), run, ddp("run"), ddp("run").over(run), ours("start"), ddp("start"), ours("end"), ddp("end"))
	}
	setting := func(name string) float64 { return m.setting(row, name) }
	return fmt.Sprintf("%g processes train %g epochs of %g steps. After each epoch they validate on %g and %g batches, and save. The test has\n"+
		"%g batches. A batch sleeps for %g s in training and %g s in evaluation.\n\n%s",
		setting("processes"), setting("epochs"), setting("steps"), setting("large"), setting("small"),
		setting("test"), setting("training"), setting("evaluation"), t)
}

func (m *measurements) machines() string {
	t := newTable(2, "row", "setting", "runs", "step, s", "DDP, s", "speed, DDP = 1", "models on the busiest link", "with DDP")
	add := func(first, name, setting string) {
		row := "machines:" + first
		if name == first {
			setting += "; " + m.model(row)
		}
		ours, ddp := m.values(row, name+" step"), m.values(row, "ddp step")
		t.add("`"+name+"`", setting, len(ours), ours, ddp, ddp.over(ours), m.values(row, name+" busiest"), m.values(row, "ddp busiest"))
	}
	add("bf16:default", "bf16:default", "[bfloat16](#models-in-bfloat16) on 4 machines of 2 processes")
	add("bf16:default", "bf16:single", "as `bf16:default`, with `--replicas 1`")
	add("bf16:default", "bf16:clip", "as `bf16:default`, and `clip=` shortens every gradient")
	add("bf16:default", "bf16:external", "as `bf16:default`, with AdamW in the workers")
	add("bf16:8", "bf16:8", "as `bf16:default`, on 8 machines")
	add("4x4", "4x4", "4 machines of 4 processes")
	add("4x4", "4x4+4", "as `4x4`, and 4 machines that only serve")
	add("overlap", "overlap", "4 machines of one process, and a backward pass as long as DDP's transfer")
	add("overlap", "clip", "as `overlap`, and `clip=` shortens every gradient")
	add("external:overlap", "external:overlap", "as `overlap`, with AdamW [in the workers](optimizers.md#in-the-workers)")
	add("external:overlap", "external:clip", "as `external:overlap`, and `clip=` shortens every gradient")
	add("one-peer", "one-peer", "a round of 4 [decentralised nodes](decentralised.md)")
	return t.String()
}

func (m *measurements) links() string {
	t := newTable(2, "Tributary", "baseline over gloo", "runs", "step, s", "baseline, s", "speed, baseline = 1")
	add := func(name, what, baselineName, baselineWhat string) {
		ours, baseline := m.values("links:"+name, name+" step"), m.values("links:"+name, baselineName+" step")
		t.add("`"+name+"`: "+what, "`"+baselineName+"`: "+baselineWhat, len(ours), ours, baseline, baseline.over(ours))
	}
	add("f32", "only lossless coding", "ddp", "no compression")
	add("topk", "top-k, with pulls in `bf16`", "ddp-powersgd", "PowerSGD of rank 4")
	add("diloco", "`int4`, every 30 steps", "local-sgd", "averages in float16, every 30 steps")
	const row = "links:f32"
	return fmt.Sprintf("A step has %s, a round trip of %g ms, and %g s of compute.\n\n%s",
		m.model(row), 1000*m.setting(row, "round_trip"), m.setting(row, "compute"), t)
}

// fairTorchrun is the variant in which torchrun saves as often as Tributary does by default.
const fairTorchrun = "spot:torchrun-30s"

// keptShares returns a variant's speed in each period of losses, as a share of torchrun's speed without them. A share
// of the variant's own normal speed would hide what replicas and checkpoints cost.
func (m *measurements) keptShares(variant string) sample {
	normal := m.values("losses", fairTorchrun+" calm step").mean() / m.values("losses", variant+" calm step").mean()
	return m.values("losses", variant+" share").times(normal)
}

func (m *measurements) keptSpeed(variant string) string {
	shares := m.keptShares(variant)
	return shares.around(shares.mean(), 2)
}

func (m *measurements) losses() string {
	t := newTable(2, "row", "setting", "normal step, s", "share of its own normal speed", "share of DDP's normal speed", "pause, s", "repeated work, s")
	add := func(variant, setting string) {
		mean := func(quantity string, decimals int) string {
			s := m.values("losses", variant+" "+quantity)
			return s.around(s.mean(), decimals)
		}
		t.add("`"+variant+"`", setting, mean("calm step", 2), mean("share", 2), m.keptSpeed(variant), mean("pause", 0), mean("repeated", 0))
	}
	add("spot:default", "the defaults of `--machines`, which have two replicas here")
	add("spot:bundle", "`--bundle 3`: a machine has three ranks that sleep a third as long")
	add("spot:one-replica", "`--replicas 1`, with a checkpoint about every 30 s")
	add(fairTorchrun, "elastic torchrun, which saves every 30 s")
	setting := func(name string) float64 { return m.setting("losses", name) }
	return fmt.Sprintf("The model has %s. On average every %g s, one of %g machines loses power,\n"+
		"and returns %g s later with its disk. These are the means and ranges of %g such periods.\n\n%s",
		m.model("losses"), setting("period"), setting("machines"), setting("away"), setting("periods"), t)
}

func (m *measurements) notices() string {
	t := newTable(2, "row", "event", "runs", "normal step, s", "lost time, s", "batches begun again")
	for _, variant := range []string{"notice:one-replica", "notice:replicas"} {
		for _, event := range []string{"power cut", "notice"} {
			of := func(quantity string) sample { return m.values("notices", variant+" "+event+" "+quantity) }
			t.add("`"+variant+"`", event, len(of("lost")), of("calm"), of("lost"), of("repeated").median())
		}
	}
	return fmt.Sprintf("The model has %s, and the preemption notice lasts %g s.\n\n%s", m.model("notices"), m.setting("notices", "notice"), t)
}

func (m *measurements) returns() string {
	t := newTable(1, "event", "runs", "stall, s", "exposed, s", "moves")
	for _, event := range []string{"power cut", "return after the power cut", "notice", "return after the notice"} {
		of := func(quantity string) sample { return m.values("returns", event+" "+quantity) }
		stood, exposed := of("stood"), of("exposed")
		t.add(event, len(stood), stood.around(stood.median(), 1), exposed.around(exposed.median(), 0), slices.Max(of("moves")))
	}
	return t.String()
}

func (m *measurements) memory() string {
	t := newTable(1, "bytes per parameter", "runs", "measured", "`tributary explain`")
	add := func(process, what string) {
		peak := m.values("memory:124M", process+" peak")
		t.add(what, len(peak), peak, m.values("memory:124M", process+" estimate"))
	}
	add("server", "server, under a `--capacity` of 22")
	add("worker", "worker, including the 8 that it maps from the server")
	return t.String()
}
