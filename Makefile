# Start with `make lifecycle` (the main suite) or `make test` (the project's own checks). `make help` lists all targets.
SHELL := scripts/make-shell.sh
.DEFAULT_GOAL := help
.PHONY: help lifecycle lifecycle-compose lifecycle-uml team-uml uml-box lifecycle-vm box quick plan parallel failure failure-slow work applications deployment scaling stress reliability
.PHONY: test nightly wheel fresh trends lint unit mutants bench docs constraints release clean

help: SHELL := /bin/bash
help:           ## Show this list
	@sed -nE 's/^##@ (.*)/\n\1:/p; s/^([a-z-]+):[^#]*## */  \1\t/p' $(MAKEFILE_LIST) | expand -t 21

##@ Suites

lifecycle:      ## Run the lifecycle suite on a temporary lab; the report goes to results/
	@provision/controller/install.sh
	@scripts/acceptance.sh lifecycle robot/lifecycle.robot

quick:          ## Run the configuration and connection tests that take seconds each
	@provision/controller/install.sh
	@scripts/acceptance.sh quick --include quick robot/configuration.robot robot/connection.robot

failure:        ## Run the failure and recovery suites, without the slow tests
	@provision/controller/install.sh
	@LAB_GIB=4 scripts/acceptance.sh failure --exclude slow robot/failure.robot robot/recovery.robot

failure-slow:   ## Run the slow failure and recovery tests (25 min)
	@provision/controller/install.sh
	@scripts/acceptance.sh failure-slow --include slow robot/failure.robot robot/recovery.robot

deployment:     ## Test deploying the SAGE package: updates, interruptions, corruption and rollback
	@provision/controller/install.sh
	@scripts/acceptance.sh deployment robot/deployment.robot

scaling:        ## Test adding, removing and restarting workers, on a lab with ten workers
	@provision/controller/install.sh
	@export SAGE_LAB_TOPOLOGY=resources/topologies/ten-workers.yaml; .venv/bin/sage-lab doctor --topology $$SAGE_LAB_TOPOLOGY && \
	    LAB_GIB=6 scripts/acceptance.sh scaling robot/scaling.robot

work:           ## Test that jobs survive faults with correct results, and measure their stalls
	@provision/controller/install.sh
	@scripts/acceptance.sh work robot/work.robot

applications:   ## Test Ray Serve, Data, Train and Tune applications under faults
	@provision/controller/install.sh
	@scripts/acceptance.sh applications robot/applications.robot

stress:         ## Run the stress suite: OPERATIONS=100 random operations from SEED, and SOAK=15m of faults
	@provision/controller/install.sh
	@LAB_WORKERS=$(LAB_WORKERS) SEED=$(SEED) OPERATIONS=$(OPERATIONS) ROUNDS=$(ROUNDS) STEPS=$(STEPS) SOAK=$(SOAK) scripts/stress.sh

parallel:       ## Run SUITES (default: lifecycle, connection) in parallel, on PROCESSES=2 separate labs
	@provision/controller/install.sh
	@PROCESSES=$(or $(PROCESSES),2) scripts/acceptance.sh parallel \
	    $(or $(SUITES),robot/lifecycle.robot robot/connection.robot)

plan:           ## Show what SUITES (default: all) would do and how long they take, without a lab
	@provision/controller/install.sh
	@.venv/bin/sage-test plan $(or $(SUITES),robot)

reliability:    ## Repeat the lifecycle, failure and scaling suites RUNS=20 times; report flaky tests
	@provision/controller/install.sh dev
	@.venv/bin/python -m benchmarks.reliability --runs $(or $(RUNS),20)

trends:         ## Chart the results of all recorded runs in results/trends.html
	@provision/controller/install.sh dev
	@scripts/trends.sh

##@ Labs

lifecycle-compose: ## Run the lifecycle suite under Docker Compose, starting an engine if needed (root)
	@provision/controller/install.sh
	@LAB_OPTIONS="--provider compose --workers 2 --spare new-worker" scripts/with-docker.sh \
		scripts/acceptance.sh lifecycle-compose robot/lifecycle.robot

lifecycle-uml: uml-box ## Run the lifecycle and machine suites on User Mode Linux, which needs no hypervisor
	@SAGE_LAB_PROVIDER=uml SAGE_LAB_TOPOLOGY=resources/topologies/default.yaml scripts/acceptance.sh \
	    lifecycle-uml robot/lifecycle.robot robot/machines.robot

team-uml: uml-box ## Run the team suite's systemd tests on User Mode Linux
	@SAGE_LAB_PROVIDER=uml LAB_OPTIONS="--workers 1" scripts/acceptance.sh team-uml --include systemd \
	    --variable WORKER_COUNT:1 robot/team.robot

lifecycle-vm:   ## Run the lifecycle and machine suites on VMs, under a private libvirtd (root)
	@provision/controller/install.sh vm
	@scripts/lifecycle-vm.sh

box:            ## Build the Vagrant box with Debian and Ray; the first `vagrant up` also does this
	@provision/controller/install.sh vm
	@SAGE_PYTHON=.venv/bin/python provision/box/build.sh

uml-box:        ## Build the kernel and disk image for User Mode Linux, if they are missing
	@provision/controller/install.sh uml
	@provision/uml/prepare.sh

clean:          ## Remove the default lab
	@.venv/bin/sage-lab sweep

##@ Development

lint:           ## Check style, types, import rules, shell scripts and suites
	@provision/controller/install.sh dev
	@scripts/lint.sh

unit:           ## Run the quick unit tests, which need no lab
	@provision/controller/install.sh dev
	@. .venv/bin/activate && scripts/unit.sh -m 'not slow' tests/unit

test:           ## Run lint, the quick unit tests and the core tests on nodes; TIER=ci adds more (root)
	@provision/controller/install.sh dev
	@scripts/test.sh $(TIER)

nightly:        ## Run the managers' suites, a row of each application and the day's slice; SHARD=all runs all slices (root)
	@NIGHTLY=1 provision/controller/install.sh dev
	@scripts/test.sh nightly $(SHARD)

wheel:          ## Install the wheel outside the checkout, create a project there, and run its tests
	@scripts/wheel.sh

fresh:          ## Test the README's commands on bare DISTRIBUTIONS; COMMANDS=lifecycle is a quick run (root)
	@provision/controller/install.sh fresh
	@COMMANDS="$(COMMANDS)" scripts/fresh.sh $(DISTRIBUTIONS)

mutants:        ## Run mutation tests on the managers for MINUTES=20, and print a score per module
	@provision/controller/install.sh mutation
	@.venv/bin/python -m benchmarks.mutants --minutes $(or $(MINUTES),20) $(MODULES)

bench:          ## Run the benchmarks; print tables and write results/benchmarks.json (root)
	@provision/controller/install.sh bench
	@.venv/bin/python -m benchmarks

docs:           ## Regenerate the reference pages, and build the manual as a site in results/site
	@provision/controller/install.sh dev
	@scripts/docs.sh
	@scripts/site.sh

constraints:    ## Regenerate constraints.txt with the newest versions that pyproject.toml allows
	@scripts/constraints.sh

release:        ## Record the files that COMMIT stores, which later releases must open (root)
	@provision/controller/install.sh dev
	@.venv/bin/python -m tests.releases.add $(COMMIT)
