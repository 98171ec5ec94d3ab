package manual

// A listedPage is a page of the manual's table of contents.
type listedPage struct {
	path    string // relative to docs
	title   string
	limit   int    // in words, as wc -w counts them; 0 outside of the guides
	answers string // the questions that lead a reader to this page
}

// A chapter holds the pages for one kind of reader.
type chapter struct {
	title string
	pages []listedPage
}

// contents lists the manual in reading order. TestIndex writes docs/README.md from it, and TestWordLimits holds the
// pages to it.
var contents = []chapter{
	{"Start here", []listedPage{
		{"../README.md", "Overview", 999, "What is Tributary, and what are its limits? How do I try it, or start `ps` and `worker` processes?"},
		{"install.md", "Install", 500, "How do I install the package, or use it in a notebook? Which variables does my script get?"},
		{"tutorial.md", "Tutorial", 1100, "How do I port a small script, kill a process, resume, and get the model?"},
		{"concepts.md", "Concepts", 1050, "What are jobs, ranks, shards and checkpoints? Which way to launch do I need? How do I keep experiments apart?"},
		{"guarantees.md", "Guarantees", 900, "When are results bitwise reproducible? What can a crash lose?"},
		{"benchmarks.md", "Benchmarks", 3400, "How fast is it beside DDP, ps-lite and PCCL, and how was that measured?"},
		{"feature-benchmarks.md", "Features beside their peers", 1300, "What does each feature cost beside pandas, numpy, torch or DDP?"},
	}},
	{"Train with PyTorch", []listedPage{
		{"pytorch.md", "Train a PyTorch model", 1400, "What do I change in my script? How do I stop early, or accumulate gradients? What does the import change in my process?"},
		{"ddp.md", "Coming from DDP", 1200, "How do I port a script for DDP, torchrun or FSDP2?"},
		{"frameworks.md", "Frameworks", 2100, "How do I use Hugging Face's `Trainer`, Lightning, Accelerate, JAX or numpy?"},
		{"restarts.md", "Restarts", 2200, "How does my script survive a restart, keep its own state, and recover from a hang?"},
		{"evaluation.md", "Evaluation", 750, "How do the processes share validation?"},
		{"optimizers.md", "Optimizers", 1200, "Which optimizers and schedules work, and where do they run? Can I use my own?"},
		{"performance.md", "Performance and memory", 1800, "Why is my run slow? How much memory and disk do I need? How do I use GPUs, bfloat16 and compression?"},
		{"lossless.md", "Lossless coding", 1000, "How many bytes does coding save on a slow link? What does it cost, and how do I turn it off?"},
		{"diloco.md", "DiLoCo", 1000, "How do I train between sites, over a slow network?"},
		{"embeddings.md", "Embedding tables", 800, "How do I train tables that do not fit on a GPU?"},
		{"shadow.md", "Averaged and reference models", 550, "How do I keep a moving average (EMA) or a frozen copy of the weights?"},
	}},
	{"Run on several machines", []listedPage{
		{"machines.md", "Several machines", 1400, "How do I run on several machines, or on spot machines with preemption? Which ports must be open?"},
		{"schedulers.md", "Schedulers", 900, "How do I run on Kubernetes, SLURM or AWS?"},
		{"failures.md", "Failures", 1600, "What happens when a process, machine, disk or network fails, and what must I do?"},
		{"monitoring.md", "Monitoring", 900, "How do I watch a job in a terminal, a browser, TensorBoard or Prometheus?"},
		{"troubleshooting.md", "Troubleshooting", 830, "Why does my job hang, run out of memory, or give other results than DDP?"},
	}},
	{"Federated and decentralised learning", []listedPage{
		{"federated.md", "Federated learning", 1000, "How do I try FedAvg, FedAdam and FedYogi, and choose a strategy?"},
		{"simulations.md", "Simulations", 1900, "How do I simulate many clients with my own PyTorch code?"},
		{"fine-tuning.md", "Federated fine-tuning", 1100, "How do I federate LoRA with `Trainer`, TRL or Lightning, and load the adapter? Can a site use several GPUs?"},
		{"sites.md", "Real sites", 2000, "How do hospitals or other sites train together on their own CSV files or with their own code?"},
		{"privacy.md", "Privacy", 1200, "What does the server see? How do I use differential privacy and secure aggregation?"},
		{"decentralised.md", "Decentralised training", 1000, "How do nodes train with D-SGD, by averaging with their neighbours?"},
		{"flower.md", "Run a Flower app", 1200, "How do I simulate, resume and deploy an unchanged Flower app, and what differs?"},
		{"flower-porting.md", "Port a Flower app", 450, "What are Flower's names here?"},
		{"aggregation.md", "Aggregation", 300, "How do I combine gradients by another rule than the mean, such as the median?"},
	}},
	{"Operate a cluster", []listedPage{
		{"cluster.md", "Clusters", 1200, "How do I start `ps` and `worker` processes, with gossip or in containers? Which ports do they need?"},
		{"security.md", "Security", 1500, "Can other users reach my run? How do I set up TLS and credentials? Which processes are trusted? What about proxies?"},
		{"operations.md", "Operations", 1300, "How do I stop, back up and restore jobs, add or remove servers, and use replicas?"},
		{"compatibility.md", "Compatibility", 400, "What stays compatible? Can processes of different versions work together?"},
		{"../CHANGELOG.md", "Changelog", 0, "What has changed in each release, and how do I upgrade?"},
	}},
	{"Use built-in models, or Go", []listedPage{
		{"data.md", "Your own data", 1700, "How do I train on a CSV, Parquet or Excel file without code, and predict with the model?"},
		{"jobs.md", "Job files", 800, "How do I write a job file, train asynchronously, leave stragglers behind, or fine-tune with LoRA?"},
		{"search.md", "Tuning", 900, "How do I search for hyper-parameters?"},
		{"go-api.md", "Go workers", 800, "How do I write a worker in Go?"},
		{"research/README.md", "Research workloads", 0, "Which losses, policies and methods from papers are included, and do their claims hold?"},
	}},
	{"Reference (generated)", []listedPage{
		{"reference/commands.md", "Commands", 0, "What does this command, flag or exit status mean?"},
		{"reference/python.md", "Python", 0, "What does this function or argument do?"},
		{"reference/job-fields.md", "Job fields", 0, "What can a job file, `--set` or `settings=` contain?"},
		{"reference/framework-differences.md", "Differences from DDP", 0, "Where do `Trainer` and Lightning behave differently?"},
		{"reference/optimizers.md", "Built-in optimizers", 0, "What are their formulas and hyper-parameters?"},
		{"reference/schedules.md", "Schedules", 0, "Which learning-rate schedules can a job file name?"},
		{"reference/strategies.md", "Federated strategies", 0, "What does each value of `strategy` set?"},
		{"reference/aggregation.md", "Aggregation rules", 0, "What does each value of `aggregate.rule` compute?"},
		{"reference/objectives.md", "Objectives", 0, "Which losses are built in?"},
		{"reference/estimates.md", "Estimates", 0, "Which methods train without gradients?"},
		{"reference/worlds.md", "Worlds", 0, "Which environments exist for reinforcement learning?"},
		{"reference/metrics.md", "Metrics", 0, "What does Prometheus get?"},
		{"reference/alerts.md", "Alerts", 0, "What does this alert mean?"},
		{"reference/examples.md", "Examples", 0, "Which scripts and job files can I start from?"},
		{"reference/packages.md", "Go packages", 0, "What is each package for?"},
	}},
	{"Change Tributary", []listedPage{
		{"../CONTRIBUTING.md", "Contributing", 0, "How do I run the tests, and what does a change need?"},
		{"../SECURITY.md", "Security policy", 0, "How do I report a vulnerability?"},
		{"internals/architecture.md", "Architecture", 0, "How is the code organised and tested? What are its design rules and terms?"},
		{"internals/code-paths.md", "Code paths", 0, "Which functions does a step or a recovery pass through?"},
		{"internals/launchers.md", "Launchers", 0, "How do the launchers of several machines agree, and recover?"},
		{"internals/recovery.md", "Recovery", 0, "How do servers checkpoint, copy and move shards?"},
		{"internals/extending.md", "Extending", 0, "How do I add an optimizer, an aggregation rule or a loss?"},
		{"internals/measuring.md", "Measuring", 0, "How do I measure the benchmarks again?"},
		{"internals/protocol.md", "Protocol", 0, "What do processes send and store?"},
		{"internals/messages.md", "Messages", 0, "Which header fields, kinds of messages and error codes exist?"},
	}},
}

// folderLimits limits the words of all hand-written pages in a folder together.
var folderLimits = map[string]int{"internals": 39000, "research": 18500}

// generators names the source that writes each generated page. Such a page has no limit.
var generators = map[string]string{
	"README.md":                          "internal/test/manual/index_test.go",
	"internals/messages.md":              "comm/wire/docs_test.go",
	"reference/aggregation.md":           "internal/core/aggregate/page_test.go",
	"reference/alerts.md":                "internal/test/manual/alerts_test.go",
	"reference/commands.md":              "cmd/ps/reference_test.go",
	"reference/estimates.md":             "cmd/internal/commands/catalog/reference_test.go",
	"reference/examples.md":              "internal/test/manual/index_test.go",
	"reference/framework-differences.md": "python/tests/conformance/__main__.py",
	"reference/job-fields.md":            "job/jobfile/fields_page_test.go",
	"reference/metrics.md":               "internal/test/manual/docs_test.go",
	"reference/objectives.md":            "cmd/internal/commands/catalog/reference_test.go",
	"reference/optimizers.md":            "cmd/internal/commands/catalog/reference_test.go",
	"reference/packages.md":              "internal/test/manual/map_test.go",
	"reference/python.md":                "python/tools/reference.py",
	"reference/schedules.md":             "cmd/internal/commands/catalog/schedules_test.go",
	"reference/strategies.md":            "cmd/internal/commands/catalog/reference_test.go",
	"reference/worlds.md":                "cmd/internal/commands/catalog/reference_test.go",
	"research/papers.md":                 "cmd/internal/commands/catalog/papers_test.go",
}
