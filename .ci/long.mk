# The stages of make test-long. Each is a target that can run alone, and should take at most 30 minutes on two cores.
# The Makefile includes this file, and .ci/run reads the names of the stages from it.

LONG_STAGES := $(shell grep -o "^long-[a-z0-9-]*" .ci/long.mk)
LONG_TEST = TRIBUTARY_LONG=1 $(PLAIN) $(TEST) -timeout 60m
.PHONY: test-long test-race python-newest rclone $(LONG_STAGES)

test-long: ## all targets that begin with long-, one after the other, even if one fails
	$(MAKE) -k -j1 $(LONG_STAGES)

test-race: ## all long Go tests with the race detector
	TRIBUTARY_LONG=1 $(GO) test -race -timeout 180m ./...

long-libraries: ## the packages that no other stage has
	$(LONG_TEST) $(filter-out $(addprefix tributary/,sim/% worker cluster/% comm comm/% cmd/% examples/% e2e e2e/%),$(PACKAGES))

long-simulations: ## the simulations, with planted faults
	$(LONG_TEST) ./sim/...

long-worker: ## every objective on the built-in worker, with planted faults
	$(LONG_TEST) ./worker

long-cluster: ## brokers, connections and servers
	$(LONG_TEST) ./cluster/... ./comm/...

long-commands: ## commands, examples, and the advice in messages
	$(LONG_TEST) ./cmd/... ./examples/... ./e2e/advice

RCLONE_ENV ?= $(dir $(CURRENT_ENV))rclone

rclone:
	micromamba create -y -q -p "$(RCLONE_ENV)" -c conda-forge rclone
	"$(RCLONE_ENV)/bin/rclone" version

long-e2e-1: rclone ## real processes: the tests from A to E; needs micromamba
	PATH="$(RCLONE_ENV)/bin:$$PATH" $(LONG_TEST) -run '^Test[A-E]' ./e2e

long-e2e-2: ## the tests that begin with F
	$(LONG_TEST) -run '^TestF' ./e2e

long-e2e-3: ## the tests from G to R
	$(LONG_TEST) -run '^Test[G-R]' ./e2e

long-e2e-4: ## the remaining tests of e2e
	$(LONG_TEST) -skip '^Test[A-R]' ./e2e

long-race-e2e: ## test-e2e with the race detector in every process
	$(SAY_RACE)
	$(RACE_TEST) -timeout 60m ./e2e

long-race-commands: ## all commands and the fault simulation with the race detector
	$(SAY_RACE)
	$(RACE_TEST) $(QUICK) ./cmd/... ./examples/regression ./internal/... ./privacy
	$(RACE_TEST) -run 'TestFactors|TestSeeds' ./optim ./sim/faults

long-kernels: ## the update and aggregation rules with the loops of other processors
	TRIBUTARY_VEC=portable $(LONG_TEST) -count=1 ./optim ./aggregate
	TRIBUTARY_VEC=avx2 $(LONG_TEST) -count=1 ./optim ./aggregate

long-faults: faults ## make faults

COMMANDS_AND_CONNECTIONS = tributary/cmd/% tributary/comm tributary/comm/%

long-fuzz-1: ## make fuzz for commands and connections
	$(MAKE) fuzz FUZZED="$(filter $(COMMANDS_AND_CONNECTIONS),$(PACKAGES))"

long-fuzz-2: ## make fuzz for the other packages
	$(MAKE) fuzz FUZZED="$(filter-out $(COMMANDS_AND_CONNECTIONS),$(PACKAGES))"

long-pages: ## the commands of all pages
	TRIBUTARY_LONG=1 $(MAKE) test-pages

long-kubernetes: ## deploy/kubernetes.yaml against the schemas of Kubernetes
	.ci/lint-kubernetes

NEWEST_ENV ?= $(dir $(CURRENT_ENV))python-newest
NEWEST_PACKAGES = pandas $(foreach pin,$(CURRENT_PACKAGES),"$(subst =,>=,$(pin))")
NEWEST_TESTS = TRIBUTARY_LONG=1 $(NEWEST_ENV)/bin/python $(PYTHON_TESTS)
PYTHON_MODULES = $(sort $(basename $(notdir $(wildcard python/tests/test_*.py))))
LONGEST_MODULES = test_differential test_shared_draws test_learners test_machines_drawn

python-newest:
	micromamba create -y -q -p "$(NEWEST_ENV)" -c conda-forge $(NEWEST_PACKAGES)
	$(NEWEST_ENV)/bin/python -c "$(CURRENT_IMPORTS)"

long-python: build python-newest ## the Python package with the newest releases of all packages; needs micromamba
	$(NEWEST_TESTS) $(filter-out $(LONGEST_MODULES),$(PYTHON_MODULES))

long-python-drawn: build python-newest ## 300 drawn training scripts, drawn failures of machines, and learners on slow links
	$(NEWEST_TESTS) $(LONGEST_MODULES)

long-python-old: build ## all modules with the torch of PYTHON
	TRIBUTARY_LONG=1 $(PYTHON) $(PYTHON_TESTS) $(filter-out $(LONGEST_MODULES),$(PYTHON_MODULES))
	$(PYTHON) $(PYTHON_TESTS) $(LONGEST_MODULES)
