# Two commands: `make lifecycle` (the main job) and `make test` (what proves the project).
SHELL := /bin/bash
.DEFAULT_GOAL := help
.PHONY: help lifecycle lifecycle-compose lifecycle-uml team-uml uml-box lifecycle-vm box quick plan parallel failure failure-slow work applications deployment scaling stress reliability
.PHONY: test nightly wheel fresh trends lint unit mutants bench docs constraints release clean

help:           ## This list
	@grep -E '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/:[^#]*## */\t/' | expand -t 20

lifecycle:      ## Bring the lab up, run the lifecycle suite on it, take it down; the report is in results/
	@provision/controller/install.sh
	@scripts/acceptance.sh lifecycle robot/lifecycle.robot

lifecycle-compose: ## The lifecycle suite under Docker Compose, on this machine's engine or one started for it
	@provision/controller/install.sh
	@LAB_OPTIONS="--provider compose --workers 2 --spare new-worker" scripts/with-docker.sh \
		scripts/acceptance.sh lifecycle-compose robot/lifecycle.robot

box:            ## Build the virtual machines' box from Debian's packages, with Ray; the first `vagrant up` does it too
	@provision/controller/install.sh vm
	@SAGE_PYTHON=.venv/bin/python provision/box/build.sh

uml-box:        ## Make the kernel and the disk of machines by User Mode Linux, once; nothing of the system is changed
	@provision/controller/install.sh uml
	@provision/uml/prepare.sh

lifecycle-uml: uml-box ## Lifecycle and machine faults on full machines with kernels of their own, without a hypervisor
	@SAGE_LAB_PROVIDER=uml SAGE_LAB_TOPOLOGY=resources/topologies/default.yaml scripts/acceptance.sh \
	    lifecycle-uml robot/lifecycle.robot robot/machines.robot

team-uml: uml-box ## The team suite's tests that need systemd, on full machines
	@SAGE_LAB_PROVIDER=uml LAB_OPTIONS="--workers 1" scripts/acceptance.sh team-uml --include systemd \
	    --variable WORKER_COUNT:1 robot/team.robot

lifecycle-vm:   ## Lifecycle and machine faults on virtual machines, beside a libvirtd of their own; needs root
	@provision/controller/install.sh vm
	@scripts/lifecycle-vm.sh

quick:          ## The tests that take seconds each: configuration and connections
	@provision/controller/install.sh
	@scripts/acceptance.sh quick --include quick robot/configuration.robot robot/connection.robot

plan:           ## What a run would do and how long it takes, without a machine: make plan SUITES=robot/failure.robot
	@provision/controller/install.sh
	@.venv/bin/sage-test plan $(or $(SUITES),robot)

parallel:       ## SUITES (lifecycle and connection) side by side, PROCESSES (2) at once, each on a lab of its own
	@provision/controller/install.sh dev
	@PROCESSES=$(or $(PROCESSES),2) scripts/acceptance.sh parallel \
	    $(or $(SUITES),robot/lifecycle.robot robot/connection.robot)

failure:        ## Break things on purpose and watch the cluster heal: failure and recovery suites
	@provision/controller/install.sh
	@scripts/acceptance.sh failure --exclude slow robot/failure.robot robot/recovery.robot

failure-slow:   ## The long ones: faults that outlast Ray's patience, ten minutes of full load (25 min)
	@provision/controller/install.sh
	@scripts/acceptance.sh failure-slow --include slow robot/failure.robot robot/recovery.robot

deployment:     ## The real SAGE package goes to every node: first, again, changed, cut, corrupt, rolled back
	@provision/controller/install.sh
	@scripts/acceptance.sh deployment robot/deployment.robot

scaling:        ## Workers join and leave, one and many; ten go up, restart one after another, and go down
	@provision/controller/install.sh
	@export SAGE_LAB_TOPOLOGY=resources/topologies/ten-workers.yaml; .venv/bin/sage-lab doctor --topology $$SAGE_LAB_TOPOLOGY && \
	    scripts/acceptance.sh scaling robot/scaling.robot

work:           ## Jobs run while things break: do they get through, are they right, how long does anybody wait
	@provision/controller/install.sh
	@scripts/acceptance.sh work robot/work.robot

applications:   ## Unchanged applications on Ray Serve, Data, Train and Tune under faults, and their fragile variants
	@provision/controller/install.sh
	@scripts/acceptance.sh applications robot/applications.robot

stress:         ## Many workers, OPERATIONS (100) at random from a SEED, eight callers at once, a SOAK (15m) of random faults
	@provision/controller/install.sh
	@LAB_WORKERS=$(LAB_WORKERS) SEED=$(SEED) OPERATIONS=$(OPERATIONS) ROUNDS=$(ROUNDS) STEPS=$(STEPS) SOAK=$(SOAK) scripts/stress.sh

test:           ## Lint, types, unit tests, coverage, and the smoke tests on real nodes
	@provision/controller/install.sh dev
	@scripts/test.sh

nightly:        ## As test, with all tests on nodes that are not slow, coverage of all layers, and a shard of the planted defects
	@NIGHTLY=1 provision/controller/install.sh dev
	@scripts/test.sh all

wheel:          ## Install the wheel outside of the checkout, start a project there, and run its tests
	@scripts/wheel.sh

fresh:          ## The two commands on bare roots of DISTRIBUTIONS (Debian, Ubuntu); COMMANDS=lifecycle is the quick form
	@provision/controller/install.sh fresh
	@COMMANDS="$(COMMANDS)" scripts/fresh.sh $(DISTRIBUTIONS)

reliability:    ## The lifecycle, failure and scaling suites RUNS times (20): pass rate, flaky tests, times
	@provision/controller/install.sh dev
	@.venv/bin/python -m benchmarks.reliability --runs $(or $(RUNS),20)

trends:         ## How tests did over all runs that were remembered: results/trends.html; each run above is remembered
	@provision/controller/install.sh dev
	@scripts/trends.sh

lint:           ## Only lint and types (after an install)
	@provision/controller/install.sh dev
	@scripts/lint.sh

unit:           ## Only the tests that need no machine
	@provision/controller/install.sh dev
	@.venv/bin/pytest --numprocesses auto --dist loadgroup tests/unit

mutants:        ## Does a unit test fail for each small mistake in the managers? A score per module, in MINUTES (20)
	@provision/controller/install.sh mutation
	@.venv/bin/python -m benchmarks.mutants --minutes $(or $(MINUTES),20) $(MODULES)

bench:          ## The benchmarks beside their peers; a table and results/benchmarks.json
	@provision/controller/install.sh bench
	@.venv/bin/python -m benchmarks

docs:           ## Make the documents that come from the source: configuration reference, list of errors, keywords
	@provision/controller/install.sh dev
	@scripts/docs.sh

constraints:    ## Write constraints.txt anew: the newest versions that pyproject.toml allows
	@scripts/constraints.sh

release:        ## Record COMMIT as a release that later code has to stay compatible with; needs root
	@provision/controller/install.sh dev
	@.venv/bin/python -m tests.releases.add $(COMMIT)

clean:          ## Take every lab of this checkout away
	@.venv/bin/sage-lab sweep
