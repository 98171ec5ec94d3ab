# The stages of make test-long, which run each remaining test once, and those of make test-soak, which repeat tests.
# Each is a target that can run alone. The Makefile includes this file, and .ci/run reads the names of the stages from it.
# It runs the long stages from both ends of their list at once: the first ones mostly wait, and the last ones compute.

LONG_STAGES := $(shell grep -o "^long-[a-z0-9-]*" .ci/long.mk)
SOAK_STAGES := $(shell grep -o "^soak-[a-z0-9-]*" .ci/long.mk)
LONG_TEST = TRIBUTARY_LONG=1 $(PLAIN) $(TEST) -timeout 60m
SOAK_TEST = TRIBUTARY_SOAK=1 $(PLAIN) $(TEST) -count=1 -timeout 5h
.PHONY: test-long test-soak test-race python-newest rclone $(LONG_STAGES) $(SOAK_STAGES)

test-long: ## all targets that begin with long-, except those that have passed with the same inputs
	@.ci/run --resume --two-at-once $(LONG_STAGES)

test-soak: ## all targets that begin with soak-, for hours
	@.ci/run $(SOAK_STAGES)

test-race: ## all long Go tests with the race detector
	TRIBUTARY_LONG=1 $(GO) test -race -timeout 180m ./...

# Each subject lists the beginnings of the names of its files in e2e. e2e_tests turns such a list into a pattern of tests.
E2E_NETWORK = broker busy_route gossip hostile keys partition proxy refusals silent unreachable
E2E_FAILURES = damage drain failover full kill replicas stop unfit
E2E_STORAGE = backup export first initial released restore table unpack upgrade
E2E_TRAINING = clients decentralized federated matrix policies privacy search secure tune
# .ci/run has run the whole of a file that does not mention the tier.
e2e_tests = '^($(shell grep -lF tier. $(1:%=internal/test/e2e/%*_test.go) | xargs awk -F '[^A-Za-z0-9_]' '/^func Test/ { print $$2 }' | paste -sd '|' -))$$'

RCLONE_ENV ?= $(dir $(CURRENT_ENV))rclone

rclone:
	micromamba create -y -q -p "$(RCLONE_ENV)" -c conda-forge rclone
	"$(RCLONE_ENV)/bin/rclone" version

long-e2e-network: ## real processes: brokers, partitions and credentials
	$(LONG_TEST) -run $(call e2e_tests,$(E2E_NETWORK)) ./internal/test/e2e

long-e2e-failures: ## real processes: kills, failovers and failing disks
	$(LONG_TEST) -run $(call e2e_tests,$(E2E_FAILURES)) ./internal/test/e2e

long-e2e-storage: rclone ## real processes: backups, exports, released stores and upgrades; needs micromamba
	PATH="$(RCLONE_ENV)/bin:$$PATH" $(LONG_TEST) -run $(call e2e_tests,$(E2E_STORAGE)) ./internal/test/e2e

long-e2e-training: ## real processes: the results of each kind of job
	$(LONG_TEST) -run $(call e2e_tests,$(E2E_TRAINING)) ./internal/test/e2e

long-e2e-commands: ## real processes: commands, large clusters, and all other tests of e2e
	$(LONG_TEST) -run $(call e2e_tests,*) -skip $(call e2e_tests,$(E2E_NETWORK) $(E2E_FAILURES) $(E2E_STORAGE) $(E2E_TRAINING)) ./internal/test/e2e

long-pages: python-current ## the commands of all pages
	PYTHON="$(CURRENT_PYTHON)" TRIBUTARY_LONG=1 $(MAKE) test-pages

long-browser: python-current ## all web pages in Chromium
	PYTHON="$(CURRENT_PYTHON)" TRIBUTARY_LONG=1 $(MAKE) test-browser

long-kubernetes: ## deploy/kubernetes.yaml against the schemas of Kubernetes
	.ci/lint-kubernetes

long-compose: ## deploy/compose.yaml on the volumes of the latest release; needs a running container engine
	TRIBUTARY_LONG=1 $(MAKE) compose-test

long-cluster: ## brokers, connections and servers
	$(LONG_TEST) ./cluster/... ./comm/... ./internal/server/...

long-commands: ## commands, examples, the advice in messages, and the builds for other systems
	GOOS=windows $(PLAIN) build ./...
	GOOS=darwin GOARCH=arm64 $(PLAIN) build ./...
	$(LONG_TEST) ./cmd/... ./examples/... ./internal/test/e2e/advice

long-libraries: ## the packages that no other stage has, and the loops of other processors
	@# not from the cache, which does not see a variable that is read before main
	TRIBUTARY_VEC=portable $(PLAIN) $(TEST) -count=1 ./internal/base/vec
	TRIBUTARY_VEC=avx2 $(PLAIN) $(TEST) -count=1 ./internal/base/vec
	$(LONG_TEST) $(filter-out $(addprefix tributary/,sim/% worker cluster/% comm comm/% cmd/% examples/% \
		internal/sim/% internal/server/% internal/test/e2e%),$(PACKAGES))

long-worker: ## every objective on the built-in worker, with planted faults
	$(LONG_TEST) ./worker

long-simulations: ## the simulations, with planted faults
	$(LONG_TEST) ./sim/... ./internal/sim/...

# .ci/run has run the whole of a module that does not mention the long tier.
LONG_MODULES = $(basename $(notdir $(shell grep -lE '@[a-z.]*long|import .*long|LONG' python/tests/test_*.py)))
LAUNCHER_MODULES = test_machines% test_launchers test_run test_run_lost_store test_shared_worker test_hangs test_drill test_last_leader
RESEARCH_MODULES = test_loss% $(EXAMPLE_MODULES)
LOOP_MODULES = test_conformance test_differential test_launched_draws test_shared_draws
LONG_PYTHON = TRIBUTARY_LONG=1 $(CURRENT_PYTHON) $(PYTHON_TESTS) --only-long

long-python-launcher: build python-current ## tributary run on one and several machines
	$(LONG_PYTHON) $(filter $(LAUNCHER_MODULES),$(LONG_MODULES))

long-python-loops: build python-current ## idioms of training scripts, and a few drawn scripts
	$(LONG_PYTHON) $(LOOP_MODULES)

long-python-research: build python-current ## losses, and the examples from papers
	$(LONG_PYTHON) $(filter-out $(EXAMPLE_MODULES),$(filter $(RESEARCH_MODULES),$(LONG_MODULES)))
	TRIBUTARY_LONG=1 $(CURRENT_PYTHON) $(PYTHON_TESTS) $(EXAMPLE_MODULES)

long-python-package: build python-current ## trainers, process groups, federated clients, and all other modules
	$(LONG_PYTHON) $(filter-out $(LAUNCHER_MODULES) $(LOOP_MODULES) $(RESEARCH_MODULES) test_pypi,$(LONG_MODULES))

long-python-pypi: build python-current ## the wheel and its extras in a plain virtual environment; pip downloads the newest torch
	$(LONG_PYTHON) test_pypi

long-papers: build ## every command of the table of methods; ROWS=swats selects rows by a pattern
	$(MAKE) python-current CURRENT_PACKAGES="$(CURRENT_PACKAGES) gymnasium==1.4.0"
	PATH="$(CURDIR)/bin:$(dir $(CURRENT_PYTHON)):$$PATH" PYTHONPATH="$(CURDIR)/python:$(CURDIR)/python/tests/startup" OMP_NUM_THREADS=1 TRIBUTARY_PAPERS=1 \
		TRIBUTARY_PS="$(CURDIR)/bin/ps" TRIBUTARY_WORKER="$(CURDIR)/bin/worker" \
		$(LONG_TEST) -count=1 -timeout 3h -run 'TestPapersCommands/($(ROWS))' ./cmd/internal/commands/catalog

soak-faults: faults ## make faults

soak-packages: ## the Go packages with many more draws, and ten minutes of jobs on one server
	$(SOAK_TEST) -skip TestPlanted $(filter-out tributary/internal/test/e2e%,$(PACKAGES))

soak-e2e: ## real processes with hundreds of kills, and with large models
	$(SOAK_TEST) ./internal/test/e2e

soak-race-e2e: ## test-e2e with the race detector in every process
	$(SAY_RACE)
	$(RACE_TEST) -timeout 120m ./internal/test/e2e

soak-race-commands: ## all commands and the fault simulation with the race detector
	$(SAY_RACE)
	$(RACE_TEST) $(QUICK) ./cmd/... ./examples/regression ./internal/base/... ./internal/core/login ./internal/core/mask ./internal/core/privacy \
		./internal/tools/... ./internal/test/bubble ./internal/test/tier
	$(RACE_TEST) -run 'TestFactors|TestSeeds' ./optim ./internal/sim/faults

soak-kernels: ## the update and aggregation rules with the loops of other processors
	TRIBUTARY_VEC=portable $(SOAK_TEST) ./optim ./internal/core/aggregate
	TRIBUTARY_VEC=avx2 $(SOAK_TEST) ./optim ./internal/core/aggregate

soak-fuzz: fuzz ## make fuzz

NEWEST_ENV ?= $(dir $(CURRENT_ENV))python-newest
NEWEST_PACKAGES = pandas $(foreach pin,$(CURRENT_PACKAGES),"$(subst ==,>=,$(pin))")

python-newest:
	python3 -m venv --clear "$(NEWEST_ENV)"
	$(NEWEST_ENV)/bin/python -m pip install -q $(NEWEST_PACKAGES)
	$(NEWEST_ENV)/bin/python -c "$(CURRENT_IMPORTS)"

soak-python-newest: build python-newest ## all modules with hundreds of draws and the newest packages
	TRIBUTARY_SOAK=1 $(NEWEST_ENV)/bin/python $(PYTHON_TESTS)
