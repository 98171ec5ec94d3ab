# The benchmarks behind docs/benchmarks.md and docs/reference. The Makefile includes this file.

.PHONY: bench bench-page bench-python bench-loss bench-deepfm bench-overlap bench-join bench-clients bench-round bench-start
.PHONY: bench-crowd bench-uplink bench-diloco-claim bench-diloco bench-step bench-transport bench-scale bench-encodings bench-federated
.PHONY: bench-wide bench-links bench-goodput bench-machines bench-return bench-growth bench-launchers
.PHONY: bench-fine-tuning bench-flower bench-sites bench-run-server bench-mixed bench-federated-results papers bench-kernels bench-instructions bench-muon bench-fsdp

# JSON=1 prints one line for each measure: name, value, unit, baseline, ratio.
LINES = $(if $(filter 1,$(JSON)),--json)
TURNS ?= 10

.PHONY: figures
figures: build ## measure docs/figures.json, for the README and docs/benchmarks.md; needs root, make python-current and an idle hour; broken off, it continues
	@command -v $(CURRENT_PYTHON) >/dev/null || { echo "figures: nothing was measured, because it needs torch: run make python-current"; exit 1; }
	$(CURRENT_PYTHON) python/benchmarks/figures.py $(ROWS)

bench: bench-instructions ## micro-benchmarks, and the instructions of a step
	$(GO) test -run '^$$' -bench . -skip Long -benchmem ./...

bench-instructions: ## the instructions of one step of the built-in job; needs valgrind; TREE=another/checkout
	GO=$(GO) cmd/internal/commands/bench/instructions.sh $(or $(TREE),.)

bench-muon: build ## a server's CPU time for a whole Muon step, against torch's iteration; TURNS=3
	TRIBUTARY_PS=bin/ps TRIBUTARY_WORKER=bin/worker PYTHONPATH=python:python/tests $(PYTHON) python/benchmarks/bench_muon.py --turns $(TURNS)

bench-page: ## what looking at a run costs; needs chromium
	TRIBUTARY_BROWSER=1 TRIBUTARY_FIGURES=1 $(GO) test -count=1 -timeout 30m -v -run TestPageFigures ./internal/test/e2e | grep -E 'turn|RESULT|FAIL|ok'

bench-python: build ## Python workers against Go's
	TRIBUTARY_PS=bin/ps TRIBUTARY_WORKER=bin/worker PYTHONPATH=python:python/tests $(PYTHON) python/benchmarks/bench_memory.py
	TRIBUTARY_PS=bin/ps TRIBUTARY_WORKER=bin/worker PYTHONPATH=python:python/tests $(PYTHON) python/benchmarks/bench_workers.py

bench-fsdp: build ## memory and step time under FSDP2, with the Python of make python-current
	TRIBUTARY_PS=bin/ps TRIBUTARY_WORKER=bin/worker PYTHONPATH=python:python/tests $(CURRENT_PYTHON) python/benchmarks/bench_fsdp.py

bench-loss: build ## a DPO step through tributary.loss against the same loss in torch
	TRIBUTARY_WORKER=bin/worker PYTHONPATH=python $(PYTHON) python/benchmarks/bench_loss.py

bench-deepfm: build ## a DeepFM step and its AUC with a table on a server, against torch in one process
	TRIBUTARY_PS=bin/ps TRIBUTARY_WORKER=bin/worker PYTHONPATH=python $(PYTHON) python/benchmarks/bench_deepfm.py

bench-overlap: build ## a GPT's step with overlap, without it and under DDP on a slow link; needs unshare, ip and tc; TURNS=3
	TRIBUTARY_PS=bin/ps TRIBUTARY_WORKER=bin/worker PYTHONPATH=python:python/tests $(PYTHON) python/benchmarks/bench_overlap.py --turns $(TURNS)

bench-links: build ## steps and transfers on a slow link, beside DDP; needs root and make python-current; ROWS="f32 ddp"
	TRIBUTARY_PS=bin/ps TRIBUTARY_WORKER=bin/worker PYTHONPATH=$(CURDIR)/python $(CURRENT_PYTHON) python/benchmarks/bench_links.py $(ROWS)

bench-machines: TURNS = 3
bench-machines: build ## a step on 4 to 16 machines, beside DDP; needs root and make python-current; ROWS="4x4 cost spot:default" TURNS=1
	TRIBUTARY_PS=bin/ps TRIBUTARY_WORKER=bin/worker PYTHONPATH=$(CURDIR)/python $(CURRENT_PYTHON) python/benchmarks/bench_machines.py --turns $(TURNS) $(ROWS)

bench-return: build ## the seconds of a machine's loss and return, and a calm step with and without replicas; needs root and make python-current
	TRIBUTARY_PS=bin/ps TRIBUTARY_WORKER=bin/worker PYTHONPATH=$(CURDIR)/python $(CURRENT_PYTHON) python/benchmarks/bench_return.py $(ROWS)

bench-growth: ## messages and CPU time of each of 4, 32 and 128 simulated machines; needs Linux
	$(GO) test -run '^$$' -bench Growth -benchtime 1x -timeout 1h ./internal/sim/faults

bench-launchers: build ## start, idle time, steps and a loss with real launchers; needs root and make python-current; ROWS="4 32"
	TRIBUTARY_PS=bin/ps TRIBUTARY_WORKER=bin/worker PYTHONPATH=$(CURDIR)/python $(CURRENT_PYTHON) python/benchmarks/bench_launchers.py $(ROWS)

bench-goodput: build ## what a crash and a missing machine cost, beside torchrun; needs root and make python-current
	TRIBUTARY_PS=bin/ps TRIBUTARY_WORKER=bin/worker PYTHONPATH=$(CURDIR)/python $(CURRENT_PYTHON) python/benchmarks/bench_goodput.py $(ROWS)
	TRIBUTARY_PS=bin/ps TRIBUTARY_WORKER=bin/worker PYTHONPATH=$(CURDIR)/python $(CURRENT_PYTHON) python/benchmarks/bench_bundles.py

bench-join: build ## time from tributary.join to the first step with 124 M parameters, against one step; TURNS=3
	TRIBUTARY_PS=bin/ps TRIBUTARY_WORKER=bin/worker PYTHONPATH=python:python/tests $(PYTHON) python/benchmarks/bench_join.py --turns $(TURNS)

bench-clients: build ## federated Python clients: through the broker against tributary.join, and simulate against a plain loop
	for figure in broker simulate; do TRIBUTARY_PS=bin/ps TRIBUTARY_WORKER=bin/worker PYTHONPATH=python:python/tests $(PYTHON) python/benchmarks/bench_clients.py $$figure || exit; done

bench-wide: build ## each feature beside its peer, at two sizes; WIDE='--seed 7 csv' repeats a row; needs make python-current
	TRIBUTARY_PS=$(CURDIR)/bin/ps TRIBUTARY_WORKER=$(CURDIR)/bin/worker PYTHONPATH=$(CURDIR)/python $(CURRENT_PYTHON) python/benchmarks/bench_wide.py $(WIDE)

bench-fine-tuning: build ## federated LoRA: a round against a plain loop, and the loss by server rate; needs make python-current
	for figure in round rates; do OMP_NUM_THREADS=1 TRIBUTARY_PS=bin/ps TRIBUTARY_WORKER=bin/worker PYTHONPATH=python $(CURRENT_PYTHON) python/benchmarks/bench_fine_tuning.py $$figure || exit; done

bench-round: build ## memory and CPU time of a simulated round of ResNet-18 clients, against a plain loop
	TRIBUTARY_WORKER=bin/worker PYTHONPATH=python $(PYTHON) python/benchmarks/bench_round.py

.PHONY: bench-processes
bench-processes: build ## simulate(processes=8) with clients that sleep, against a plain process pool; needs cloudpickle
	TRIBUTARY_WORKER=$(CURDIR)/bin/worker PYTHONPATH=$(CURDIR)/python $(PYTHON) python/benchmarks/bench_processes.py

.PHONY: bench-external
bench-external: TURNS = 3
bench-external: build ## time and traffic of rule="external" on slow links, beside the servers' AdamW and DDP; needs root and make python-current
	TRIBUTARY_PS=$(CURDIR)/bin/ps TRIBUTARY_WORKER=$(CURDIR)/bin/worker PYTHONPATH=$(CURDIR)/python $(CURRENT_PYTHON) python/benchmarks/bench_external.py --turns $(TURNS)

.PHONY: bench-whole-run
bench-whole-run: build ## training, validation and a test beside DDP; needs make python-current; ROWS="trainer lightning loop"
	$(CURRENT_PYTHON) python/benchmarks/bench_whole_run.py $(ROWS)

bench-start: build ## time to the first step: tributary run against torchrun with DDP; TURNS=3
	TRIBUTARY_PS=$(CURDIR)/bin/ps PYTHONPATH=$(CURDIR)/python $(PYTHON) python/benchmarks/bench_start.py --turns $(TURNS)

bench-diloco-claim: build ## DiLoCo against data-parallel training from a pretrained model, for docs/research/method-benchmarks.md; needs a current torch
	TRIBUTARY_PS=bin/ps TRIBUTARY_WORKER=bin/worker PYTHONPATH=python:python/tests $(PYTHON) python/benchmarks/bench_diloco_claim.py

bench-diloco: build ## the experiments and DiLoCo figures of docs/research/method-benchmarks.md; SIZE=reduced
	TRIBUTARY_PS=bin/ps TRIBUTARY_WORKER=bin/worker PYTHONPATH=python:python/tests $(PYTHON) python/benchmarks/bench_diloco.py --size $(or $(SIZE),full)

bench-step: ## whole steps, separate processes in turns; JSON=1, TURNS=3
	$(GO) run ./cmd/ps bench step --params 1,10,25 --runs $(TURNS) $(LINES)

bench-transport: ## tensors over every way between two processes, beside plain frames over TCP; JSON=1, TURNS=3
	$(GO) run ./cmd/ps bench transport --turns $(TURNS) $(LINES)

bench-scale: ## many workers; draws its plots in runs
	mkdir -p runs && $(GO) run ./cmd/ps bench scale --out runs

bench-encodings: data ## accuracy and bytes per step of each encoding, for docs/research/method-benchmarks.md
	$(GO) run ./cmd/ps bench encodings

bench-federated: data ## simulated rounds on MNIST: speed, cores, memory; JSON=1, TURNS=3
	$(GO) run ./cmd/ps bench federated --runs $(TURNS) $(LINES)

bench-sites: ## registered clients: traffic when not invited, bytes when cut off, the coordinator's memory, checkpoints
	TRIBUTARY_FIGURES=1 $(GO) test -count=1 -timeout 30m -v -run TestClientFigures ./internal/test/e2e | grep -E 'RESULT|FAIL|ok'

bench-run-server: build ## a round of run_server beside submit on a slow link, and the script's memory; needs root and make python-current
	for what in link memory; do TRIBUTARY_PS=bin/ps TRIBUTARY_WORKER=bin/worker PYTHONPATH=$(CURDIR)/python $(CURRENT_PYTHON) python/benchmarks/bench_run_server.py $$what || exit; done

# Ray and Flower's own pins would disturb the environment of the tests.
FLOWER_ENV ?= $(dir $(CURRENT_ENV))python-flower
bench-flower: build ## tributary flower simulate beside Flower's simulation on Ray; needs root and make python-current; ROWS="study nodes large"
	[ -e "$(FLOWER_ENV)/bin/python" ] || $(CURRENT_PYTHON) -m venv "$(FLOWER_ENV)"
	"$(FLOWER_ENV)/bin/python" -m pip install -q "$(subst flwr,flwr[simulation],$(filter flwr==%,$(CURRENT_PACKAGES)))"
	TRIBUTARY_PS=bin/ps PYTHONPATH=$(CURDIR)/python "$(FLOWER_ENV)/bin/python" python/benchmarks/bench_flower.py $(ROWS)

bench-crowd: ## the broker's traffic when 40 and 1,000 workers start at once
	TRIBUTARY_FIGURES=1 $(PLAIN) $(TEST) -count=1 -v -run TestManyWorkersFigures ./internal/test/e2e

bench-uplink: build ## how many updates of a learner count, of those that an uplink of 1 Mbit/s allows
	TRIBUTARY_FIGURES=1 TRIBUTARY_LONG=1 $(PYTHON) $(PYTHON_TESTS) -v test_learners.Learners.test_slow_uplink

bench-mixed: ## federated rounds with one worker behind the broker and two direct, against all behind the broker
	TRIBUTARY_FIGURES=1 $(GO) test -count=1 -v -run TestMixedNetworkFigures ./internal/test/e2e | grep -E 'turn|RESULT|FAIL|ok'

bench-federated-results: data ## the tables and pictures of docs/research/federated-results.md; broken off, it goes on
	$(GO) run ./cmd/ps bench compare examples/federated/results.yaml --keep runs/federated-results.jsonl --out docs/pictures

papers: build ## the tables of docs/research/claims.md: claims of papers beside what is seen here
	bin/ps bench compare examples/papers/results.yaml --keep runs/papers.jsonl --out docs/pictures
	bin/ps bench compare examples/papers/preferences.yaml --keep runs/papers.jsonl --out docs/pictures
	$(GO) run ./examples/papers -out docs/pictures
	bin/ps bench compare examples/papers/policies.yaml --keep runs/papers.jsonl --out docs/pictures
	$(GO) run ./examples/search papers docs/pictures
	TRIBUTARY_PS=bin/ps TRIBUTARY_WORKER=bin/worker PYTHONPATH=python $(CURRENT_PYTHON) examples/papers/pytorch/claims.py # after make python-current

bench-kernels: ## optimizers against the bandwidth of memory
	$(GO) run ./cmd/ps bench kernels
