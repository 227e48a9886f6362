# The one way to do things here. Works on a fresh clone with Python 3.11 or newer and make.
#
#   users        setup run demo demo-regions demo-recovery demo-attack demo-upgrade tour tour-seeing tour-trust tour-sql test
#   developers   proto fmt lint type analyse audit unit integration slow s3 s3-conformance campaign matrix upgrade-campaign console sql-guard sim sim-regions mutants mutants-regions partitions power-loss history fuzz fuzz-rest perf perf-gate perf-cost scale docs dashboards image helm man dist deb check lock clean

SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DELETE_ON_ERROR:
.DEFAULT_GOAL := help

VENV := .venv
PY := $(VENV)/bin/python
# The newest version, and of that the system's build: distributions optimise theirs, which pyenv does not by default.
PYTHON ?= $(shell for name in $(foreach version,3.14 3.13 3.12 3.11 3,/usr/bin/python$(version) python$(version)); do \
	"$$name" -c 'import sys, venv, ensurepip; sys.exit(sys.version_info < (3, 11))' 2>/dev/null && { echo "$$name"; break; }; done)
READY := $(VENV)/.ready
S3_VENV := .venv-s3
S3_READY := $(S3_VENV)/.ready
SECURITY_VENV := .venv-security
SECURITY_READY := $(SECURITY_VENV)/.ready
SOURCES := dwd dwctl tools tests $(wildcard perf) examples
PYTEST := $(PY) -m pytest
# A test of a campaign takes minutes, so it is taken to hang only after half an hour.
CAMPAIGN := $(PYTEST) --thorough -o faulthandler_timeout=1800
# For two cores: tests wait much for elections, time-outs and the disk, and a core would idle meanwhile.
TEST_WORKERS ?= 4
# Many containers set this. Each run would then compile the tests again, and each daemon what was edited.
unexport PYTHONDONTWRITEBYTECODE
IN_PARALLEL = $(PYTEST) --workers $(TEST_WORKERS)

.PHONY: help setup run demo demo-regions demo-recovery demo-attack demo-upgrade tour tour-seeing tour-trust tour-sql test slow proto generated fmt fmt-check lint type analyse audit contracts tidy unit integration s3 s3-conformance campaign matrix upgrade-campaign console sql-guard sim sim-regions mutants mutants-regions sim-bundles mutants-bundles sim-relays mutants-relays sim-routes mutants-routes sim-shards mutants-shards partitions power-loss history fuzz fuzz-rest perf perf-gate perf-cost scale docs dashboards image helm man dist deb check lock clean

help: ## what there is
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "  make %-14s %s\n", $$1, $$2 }' Makefile

setup: $(READY) ## make .venv from the lock file

# Made anew only when the lock or the project's own description changed. pip checks every hash.
# Our own code is compiled here because many containers forbid Python to cache it: each start would do it again.
$(READY): requirements.lock pyproject.toml
	@test -n "$(PYTHON)" || { echo "Python 3.11 or newer with its venv module is needed (on Debian: apt-get install python3-venv)"; exit 1; }
	test -x $(PY) || $(PYTHON) -m venv --clear $(VENV)
	@echo "installing into $(VENV), which takes a minute or two"
	$(PY) -m pip install --quiet --disable-pip-version-check --require-hashes --only-binary :all: -r requirements.lock
	$(PY) -m pip install --quiet --disable-pip-version-check --no-index --no-deps --no-build-isolation --editable .
	$(PY) -m compileall -q dwd dwctl
	touch $(READY)

run: $(READY) ## six nodes in the foreground with a live view; data stays in ./data
	$(VENV)/bin/dwctl dev run --dir data

demo: $(READY) ## store real files on six nodes, kill two, lose nothing
	$(PY) perf/demo.py

demo-regions: $(READY) ## three regions: cut apart, healed, one lost, failed over and back
	$(PY) -m perf.demo_regions

demo-recovery: $(READY) ## a cluster is deleted under its clients, restored from its backup, and drilled
	$(PY) -m perf.demo_recovery

demo-attack: $(READY) ## an intruder guesses, sprays, probes and deletes, and is stopped at each step
	$(PY) -m perf.demo_attack

demo-upgrade: $(READY) ## the last release to this tree, back, again and finalised, under clients; writes docs/tour-upgrade.md
	$(PY) -m perf.tour.upgrade

OBJECTS ?= 100000
tour: $(READY) ## a drain, a split, a lost zone and the doctor on six nodes; writes docs/tour.md (OBJECTS=5000 is quicker)
	$(PY) -m perf.tour --objects $(OBJECTS)

tour-seeing: $(READY) ## a node is killed, and pager, console and budget follow; writes docs/tour-seeing.md (needs Chromium)
	$(PY) -m perf.tour.seeing

tour-trust: $(READY) ## a bucket under HIPAA, from the first refusal to the auditor; writes docs/tour-trust.md
	$(PY) -m perf.tour.trust

tour-sql: $(READY) ## queries from dwctl, psql and a dashboard, and an injection; writes docs/tour-sql.md (needs psql)
	$(PY) -m perf.tour.sql

test: $(READY) ## every test but the slow ones and the campaign
	$(IN_PARALLEL) -m "not slow and not campaign"

slow: $(READY) ## the tests of several seconds each; `make check` runs them too
	$(IN_PARALLEL) -m "slow and not campaign"

proto: $(READY) ## generate dwd/pb from proto/
	$(PY) tools/protos.py

generated: $(READY)
	$(PY) tools/protos.py --check
	$(PY) tools/docs.py --check
	$(PY) -m tools.dashboards --check

dashboards: $(READY) ## write deploy/grafana from the code; with Grafana and Prometheus installed, show the current cluster
	$(PY) -m tools.dashboards --show

fmt: $(READY) ## format
	$(PY) -m ruff format $(SOURCES)
	$(PY) -m ruff check --fix-only --quiet $(SOURCES)

fmt-check: $(READY)
	$(PY) -m ruff format --check --quiet $(SOURCES) || { echo "not formatted, run: make fmt"; $(PY) -m ruff format --check $(SOURCES); }

lint: $(READY) contracts tidy ## ruff, import contracts, size limits
	$(PY) -m ruff check $(SOURCES)

contracts: $(READY)
	$(VENV)/bin/lint-imports --no-cache

tidy: $(READY)
	$(PY) -m tools.tidy

type: $(READY) ## mypy --strict
	$(PY) -m mypy

# Analysers and pip-audit, in an environment of their own: they pin their dependencies narrowly.
$(SECURITY_READY): requirements-security.lock | $(READY)
	test -x $(SECURITY_VENV)/bin/python || $(PYTHON) -m venv --clear $(SECURITY_VENV)
	@echo "installing analysers into $(SECURITY_VENV)"
	$(SECURITY_VENV)/bin/python -m pip install --quiet --disable-pip-version-check --no-compile --require-hashes --only-binary :all: -r requirements-security.lock
	touch $(SECURITY_READY)

analyse: $(SECURITY_READY) ## bandit, our rules for semgrep and a search for secrets; it calls nobody
	$(SECURITY_VENV)/bin/python -m tools.analyse

# Not part of `check`: its answer changes without a change of ours, and it needs the Internet or a database.
audit: $(SECURITY_READY) ## known vulnerabilities in .venv and in the locks; reports go to dist/audit (offline: DB=file KEY=hex)
	@mkdir -p dist/audit
	@$(VENV)/bin/dwctl security scan --no-system $(addprefix --lock ,$(wildcard requirements*.lock)) \
		--ignore tools/analysis/ignored-advisories.toml --pip-audit $(SECURITY_VENV)/bin/pip-audit \
		$(if $(DB),--db "$(DB)") $(if $(KEY),--public-key "$(KEY)") \
		$(addprefix --out dist/audit/,scan.json scan.sarif scan.html sbom.cdx.json) \
		|| { code=$$?; [[ $$code != 5 ]] || echo "with a database: make audit DB=FILE KEY=HEX (docs/how-to/scan-without-the-internet.md)"; exit $$code; }

unit: $(READY) ## unit tests only
	$(IN_PARALLEL) -m "not integration and not campaign" tests/unit

integration: $(READY) ## tests that start real daemons
	$(IN_PARALLEL) -m "integration and not campaign"

# Clients of S3 and PostgreSQL, in an environment of their own: some are large, and they pin each other's versions.
$(S3_READY): requirements-s3.lock tests/clients/javascript/package-lock.json | $(READY)
	test -x $(S3_VENV)/bin/python || $(PYTHON) -m venv --clear $(S3_VENV)
	@echo "installing clients into $(S3_VENV), which takes a minute or two"
	$(S3_VENV)/bin/python -m pip install --quiet --disable-pip-version-check --require-hashes --only-binary :all: -r requirements-s3.lock
	@if command -v npm > /dev/null; then mkdir -p $(S3_VENV)/javascript && \
		cp tests/clients/javascript/package*.json $(S3_VENV)/javascript && \
		npm ci --prefix $(S3_VENV)/javascript --no-audit --no-fund --loglevel=error; fi
	touch $(S3_READY)

CLIENT ?=
s3: $(S3_READY) ## real S3 clients with their defaults against a cluster (or CLIENT="restic rclone"), after our own S3 tests
	$(if $(CLIENT),,$(IN_PARALLEL) tests/s3 tests/integration/test_other_servers.py::test_import_brings_every_object)
	$(PY) -m tests.clients.run --python $(S3_VENV)/bin/python $(CLIENT)

S3_TESTS ?=
s3-conformance: $(S3_READY) ## the public suite in S3_TESTS=DIR (a checkout of ceph/s3-tests) against a cluster; prints a scorecard
	@test -n "$(S3_TESTS)" || { echo "say where the suite is: S3_TESTS=DIR make s3-conformance (a checkout of ceph/s3-tests)"; exit 2; }
	$(PY) -m tests.s3.conformance.run --suite $(S3_TESTS) --python $(S3_VENV)/bin/python

campaign: $(READY) $(S3_READY) $(SECURITY_READY) ## the long tests, and every case of the sampled ones; hours (PART=2/16: one part; RECORD=1 keeps the times)
	$(CAMPAIGN) -rsfE -m "campaign or sampled" $(if $(PART),--part $(PART)) $(if $(RECORD),--record-seconds)

matrix: $(READY) ## the wheel on each Python with the newest and lowest dependencies, and on XFS, btrfs and tmpfs (ONLY="3.14 xfs")
	$(PY) -m tools.matrix $(if $(ONLY),--only $(ONLY))

upgrade-campaign: $(READY) ## upgrades between real wheels under clients: killed nodes and runners, faulty releases, two operators
	$(CAMPAIGN) -m campaign tests/integration/test_upgrades.py tests/integration/test_upgrade_faults.py tests/integration/test_upgrade_hook.py tests/integration/test_upgrade_pages.py

console: $(READY) ## every page of the console in Chromium, against a cluster with faults (PICTURES=folder keeps screenshots)
	CONSOLE_PICTURES=$(PICTURES) $(PYTEST) -m campaign tests/console

SQLMAP ?=
sql-guard: $(READY) ## how often the watch for SQL injection is wrong, on ordinary queries and on attacks (SQLMAP=DIR adds sqlmap's)
	$(PY) -m tests.sql_corpus.rates $(if $(SQLMAP),--sqlmap "$(SQLMAP)")

SEEDS ?=
sim: $(READY) ## a simulated cluster under faults: seeds that failed once, then five minutes of fresh ones (or SEEDS=100000)
	$(PY) -m tests.sim.run $(if $(SEEDS),--seeds $(SEEDS))

MUTANTS ?=
mutants: $(READY) ## plant known bugs, one at a time: the simulator must find each (or only MUTANTS="name name")
	$(PY) -m tests.sim.mutate $(MUTANTS)

sim-regions: $(READY) ## a simulated federation under faults: five minutes of fresh seeds (or SEEDS=1000)
	$(PY) -m tests.sim.regions.run $(if $(SEEDS),--seeds $(SEEDS))

mutants-regions: $(READY) ## plant known bugs of regions: the simulated federation must find each
	$(PY) -m tests.sim.mutate --regions $(MUTANTS)

sim-bundles: $(READY) ## blocks that small objects share, under faults: five minutes of fresh seeds (or SEEDS=1000)
	$(PY) -m tests.sim.bundles.run $(if $(SEEDS),--seeds $(SEEDS))

mutants-bundles: $(READY) ## plant known bugs of shared blocks: their simulator must find each
	$(PY) -m tests.sim.mutate --bundles $(MUTANTS)

sim-relays: $(READY) ## a simulated cluster with a relay tree, under faults: five minutes of fresh seeds (or SEEDS=1000)
	$(PY) -m tests.sim.relays.run $(if $(SEEDS),--seeds $(SEEDS))

mutants-relays: $(READY) ## plant known bugs of the relay tree: its simulator must find each
	$(PY) -m tests.sim.mutate --relays $(MUTANTS)

sim-routes: $(READY) ## a simulated cluster with partial and one-way cuts: five minutes of fresh seeds (or SEEDS=1000)
	$(PY) -m tests.sim.routes.run $(if $(SEEDS),--seeds $(SEEDS))

mutants-routes: $(READY) ## plant known bugs of routes between nodes: their simulator must find each
	$(PY) -m tests.sim.mutate --routes $(MUTANTS)

sim-shards: $(READY) ## shards that split, merge and move, under faults: five minutes of fresh seeds (or SEEDS=1000)
	$(PY) -m tests.sim.shards.run $(if $(SEEDS),--seeds $(SEEDS))

mutants-shards: $(READY) ## plant known bugs of splits and merges: their simulator must find each
	$(PY) -m tests.sim.mutate --shards $(MUTANTS)

scale: $(READY) ## decision cores and state machines at 1 to 1,000 nodes, beside the last kept table (QUICK=1; KEEP=1 keeps it)
	$(PY) -m perf.scale $(if $(QUICK),--quick) $(if $(KEEP),--keep)

ROUNDS ?= 20
SEED ?= 1
power-loss: $(READY) ## cut the power of a real cluster ROUNDS times, from SEED on
	$(PY) -m tests.power_loss.campaign --rounds $(ROUNDS) --seed $(SEED)

partitions: $(READY) ## hosts in network namespaces under cut, lossy and narrow links; each fault's gap at the client (ONLY="ring,regions")
	$(PY) -m tests.partitions.run --only "$(ONLY)"

MINUTES ?= 10
history: $(READY) ## clients against real daemons under faults for MINUTES, from SEED if given; checks linearizability
	$(PY) -m tests.history.run --minutes $(MINUTES) $(if $(filter file,$(origin SEED)),,--seed $(SEED))

fuzz: $(READY) ## what strangers send to S3, then the exchange between nodes, each for MINUTES, from SEED if given
	$(PY) -m tests.property.gateway.fuzz --minutes $(MINUTES) $(if $(filter file,$(origin SEED)),,--seed $(SEED))
	$(PY) -m tests.property.rpc.fuzz --minutes $(MINUTES) $(if $(filter file,$(origin SEED)),,--seed $(SEED))

EXAMPLES ?= 25
fuzz-rest: $(S3_READY) ## schemathesis against a node's REST API, from its own OpenAPI: EXAMPLES an operation, from SEED
	$(PY) -m tests.openapi.run $(S3_VENV)/bin/schemathesis --max-examples $(EXAMPLES) --seed $(SEED)

perf: $(READY) ## all benchmarks, beside SeaweedFS, Ceph and etcd (QUICK=1: short forms; ONLY="store consensus": some)
	$(PY) -m perf.suite $(if $(QUICK),--quick) $(if $(ONLY),--only $(ONLY))

perf-gate: $(READY) ## fail on a loss of speed since the kept run (KEEP=1 keeps this one; KEPT=file; WAIT=seconds for quiet)
	$(PY) -m perf.gate $(if $(KEEP),--keep) $(if $(KEPT),--kept "$(KEPT)") $(if $(WAIT),--wait $(WAIT))

perf-cost: $(READY) ## what a request costs, beside its budget (AGAINST=tree compares; FLAME=folder draws flame graphs)
	$(PY) perf/cost.py $(if $(AGAINST),--against $(AGAINST)) $(if $(FLAME),--flame $(FLAME))

docs: $(READY) ## write deploy/dwd.toml and docs/commands.md from the code
	$(PY) tools/docs.py

ENGINE ?= docker
REPOSITORY ?= dwd
image: ## build the image REPOSITORY:RELEASE (ENGINE=podman or buildah; BASE=another base image)
	release=$$(sed -n 's/^VERSION = "\(.*\)"/\1/p' dwd/base/version.py); \
	BUILDAH_FORMAT=docker $(ENGINE) build --file deploy/docker/Dockerfile --tag "$(REPOSITORY):$$release" \
		--build-arg RELEASE="$$release" --build-arg REVISION="$$(git rev-parse HEAD)" $(if $(BASE),--build-arg BASE="$(BASE)") .

helm: $(READY) ## lint and test the chart, against Kubernetes' own programs where they are installed; packs it into dist/
	@command -v helm > /dev/null || { echo "helm is needed (docs/development.md, \"Tests\")"; exit 2; }
	helm lint --strict --kube-version 1.30.0 deploy/helm/dwd
	$(CAMPAIGN) -rs tests/kubernetes
	helm package --destination dist deploy/helm/dwd

man: $(READY) ## write the man pages of dwd and dwctl into dist/man
	rm -rf dist/man
	$(PY) tools/man.py dist/man

dist: $(READY) ## wheel, sdist, lock, SBOM and checksums into dist/release (KEY=file signs them, and adds the artefact for slots)
	$(PY) -m tools.release.dist dist/release $(if $(KEY),--key "$(KEY)")

deb: $(READY) ## the Debian packages into dist/release, for the system that builds them
	$(PY) -m tools.release.deb dist/release

# Exactly what CI runs. The tests come last: their closing line ends the output.
check: $(READY) fmt-check lint type generated analyse ## everything that must hold before a change lands
	@$(MAKE) --no-print-directory -j1 slow test

lock: ## resolve the dependencies anew into the lock files (UPGRADE=1 takes newer versions; ONLY="a b": of those)
	scratch=$$(mktemp -d); trap 'rm -rf "$$scratch"' EXIT; \
	$(PYTHON) -m venv "$$scratch" && "$$scratch/bin/pip" install --quiet pip-tools && \
	"$$scratch/bin/python" tools/lock.py $(if $(UPGRADE),--upgrade) $(addprefix --upgrade-package=,$(ONLY))

clean: ## remove everything that make made (not ./data)
	rm -rf $(VENV) $(S3_VENV) $(SECURITY_VENV) .mypy_cache .ruff_cache .import_linter_cache .hypothesis dist
