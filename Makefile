# The one way to do things here. Works on a fresh clone with Python 3.15 and make.
# `make help` lists the targets: `##@` starts a group, and `##` describes a target or continues its description.

SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DELETE_ON_ERROR:
.DEFAULT_GOAL := help

VENV := .venv
PY := $(VENV)/bin/python
PYTHON ?= python3.15
# Two of the clients in `make s3` have no wheels for a newer one.
CLIENTS_PYTHON ?= python3.14
READY := $(VENV)/.ready
S3_VENV := .venv-s3
S3_READY := $(S3_VENV)/.ready
SECURITY_VENV := .venv-security
SECURITY_READY := $(SECURITY_VENV)/.ready
SOURCES := dwd dwctl tools tests $(wildcard perf deploy) examples
PYTEST := $(PY) -m pytest
# A test of a campaign takes minutes, so it is taken to hang only after half an hour.
CAMPAIGN := $(PYTEST) --thorough -o faulthandler_timeout=1800
# For two cores: tests wait much for elections, time-outs and the disk, and a core would idle meanwhile.
TEST_WORKERS ?= 4
# Many containers set this. Each run would then compile the tests again, and each daemon what was edited.
unexport PYTHONDONTWRITEBYTECODE
IN_PARALLEL = $(PYTEST) --workers $(TEST_WORKERS)

# No target with a plain name is a file.
.PHONY: $(shell sed -n 's/^\([a-z0-9-]*\):.*/\1/p' Makefile)

##@ Getting started

setup: $(READY) ## install dwd and its dependencies into .venv

ldap: $(READY) ## add LDAP support to .venv
## needs gcc, libldap-dev, libsasl2-dev and Python's headers
	$(PY) -m pip install --quiet --disable-pip-version-check --require-hashes --no-build-isolation -r requirements-ldap.lock

run: $(READY) ## run six nodes with a live view; data stays in ./data
	$(VENV)/bin/dwctl dev run --dir data

demo: $(READY) ## store files on six nodes, kill two, and read all back
	$(PY) -m perf.demos.node_loss

test: $(READY) ## run the fast tests
	$(IN_PARALLEL) -m "not slow and not campaign"

help: ## show this list
	@awk -F ':.*## ' '{ sub(/^[$$][(]SIMULATORS:%=/, ""); sub(/%[)]:/, "NAME:"); sub(/[$$][(]SIMULATORS[)]/, "$(SIMULATORS)") } \
		/^##@ / { printf "%s%s\n", groups++ ? "\n" : "", substr($$0, 5) } \
		/^## / { printf "%26s%s\n", "", substr($$0, 4) } \
		/^[a-zA-Z0-9-]+:.*## / { printf "  make %-17s%s\n", $$1, $$2 }' Makefile

##@ Demos and tours

demo-regions: $(READY) ## partition three regions, lose one, fail over and back
	$(PY) -m perf.demos.regions

demo-recovery: $(READY) ## delete a cluster and restore it from its backup
	$(PY) -m perf.demos.recovery

demo-attack: $(READY) ## show a cluster detecting and stopping an intruder
	$(PY) -m perf.demos.attack

demo-migrate: $(READY) ## move a MinIO server under a running application
## needs minio and mc
	$(PY) -m perf.demos.migrate

demo-upgrade: $(READY) ## upgrade from the last release under load, and roll back
## writes dist/tours/upgrade.md
	$(PY) -m perf.demos.tours.upgrade

OBJECTS ?= 100000
tour: $(READY) ## drain a node, split a shard and lose a zone
## writes docs/tour.md; OBJECTS=5000 is quicker
	$(PY) -m perf.demos.tours.operations --objects $(OBJECTS)

tour-monitoring: $(READY) ## follow a node failure through alerts and the console
## writes dist/tours/monitoring.md; needs Chromium
	$(PY) -m perf.demos.tours.monitoring

tour-compliance: $(READY) ## put a bucket under HIPAA and export audit evidence
## writes dist/tours/compliance.md
	$(PY) -m perf.demos.tours.compliance

tour-sql: $(READY) ## query from dwctl, psql and a dashboard
## writes dist/tours/sql.md; needs psql
	$(PY) -m perf.demos.tours.sql

##@ Development

# Exactly what CI runs. The tests come last: their closing line ends the output.
check: $(READY) fmt-check lint type generated site analyse ## run everything that CI runs
	@$(MAKE) --no-print-directory -j1 slow test

fmt: $(READY) ## format the code
	$(PY) -m ruff format $(SOURCES)
	$(PY) -m ruff check --fix-only --quiet $(SOURCES)

fmt-check: $(READY)
	$(PY) -m ruff format --check --quiet $(SOURCES) || { echo "not formatted, run: make fmt"; $(PY) -m ruff format --check $(SOURCES); }

lint: $(READY) contracts tidy wording ## check style, imports, sizes and wording
	$(PY) -m ruff check $(SOURCES)

contracts: $(READY)
	$(VENV)/bin/lint-imports --no-cache

tidy: $(READY)
	$(PY) -m tools.tidy

wording: $(READY)
	$(PY) -m tools.wording

type: $(READY) ## check types with mypy
	$(PY) -m mypy

analyse: $(SECURITY_READY) ## run bandit, semgrep and a search for secrets, offline
	$(SECURITY_VENV)/bin/python -m tools.analyse

# Not part of `check`: its answer changes without a change of ours, and it needs the Internet or a database.
audit: $(SECURITY_READY) ## scan dependencies for vulnerabilities, into dist/audit
## offline: DB=file KEY=hex
	@mkdir -p dist/audit
	@$(VENV)/bin/dwctl security scan --no-system $(addprefix --lock ,$(wildcard requirements*.lock)) \
		--ignore tools/analysis/ignored-advisories.toml --pip-audit $(SECURITY_VENV)/bin/pip-audit \
		$(if $(DB),--db "$(DB)") $(if $(KEY),--public-key "$(KEY)") \
		$(addprefix --out dist/audit/,scan.json scan.sarif scan.html sbom.cdx.json) \
		|| { code=$$?; [[ $$code != 5 ]] || echo "with a database: make audit DB=FILE KEY=HEX (docs/security.md#scan-offline)"; exit $$code; }

proto: $(READY) ## generate dwd/pb from proto/
	$(PY) tools/protos.py

docs: $(READY) ## generate the reference pages and deploy/dwd.toml
	$(PY) tools/docs.py

site: $(READY) ## build the manual as a site in dist/site
	$(PY) -m tools.site dist/site

dashboards: $(READY) ## generate deploy/grafana
## with Grafana and Prometheus, shows the current cluster
	$(PY) -m tools.dashboards --show

generated: $(READY)
	$(PY) tools/protos.py --check
	$(PY) tools/docs.py --check
	$(PY) -m tools.dashboards --check

lock: ## resolve the dependencies into the lock files
## UPGRADE=1 upgrades all; ONLY="a b" upgrades those
	scratch=$$(mktemp -d); trap 'rm -rf "$$scratch"' EXIT; \
	$(PYTHON) -m venv "$$scratch" && "$$scratch/bin/pip" install --quiet packaging uv && \
	"$$scratch/bin/python" tools/lock.py $(if $(UPGRADE),--upgrade) $(addprefix --upgrade-package=,$(ONLY))

clean: ## remove environments, caches and dist/, but not ./data
	rm -rf $(VENV) $(S3_VENV) $(SECURITY_VENV) .mypy_cache .ruff_cache .import_linter_cache .hypothesis dist

##@ Tests

unit: $(READY) ## run the unit tests
	$(IN_PARALLEL) -m "not integration and not campaign" tests/unit

integration: $(READY) ## run the tests that start real daemons
	$(IN_PARALLEL) -m "integration and not campaign"

slow: $(READY) ## run the tests that take seconds each
	$(IN_PARALLEL) -m "slow and not campaign"

release-check: $(READY) $(S3_READY) $(SECURITY_READY) ## run a short form of every subject of the campaign
## WITHOUT="test_image" omits what this machine cannot run
	$(IN_PARALLEL) --fill-idle -o faulthandler_timeout=1800 -rsfE -m campaign \
		--release-check=tests/release_check.toml $(addprefix --without=,$(WITHOUT))

campaign: $(READY) $(S3_READY) $(SECURITY_READY) ## run the long tests and every sampled case (hours)
## continues an interrupted run of the same source
## PART=2/28 runs one part; RECORD=1 saves the times
	$(CAMPAIGN) -rsfE -m "campaign or sampled" --resume=dist/campaign $(if $(PART),--part $(PART)) $(if $(RECORD),--record-seconds)

upgrade-campaign: $(READY) ## test upgrades between real wheels, with faults
	$(CAMPAIGN) -m campaign tests/integration/test_upgrades.py tests/integration/test_upgrade_faults.py tests/integration/test_upgrade_hook.py tests/integration/test_upgrade_pages.py

CLIENT ?=
s3: $(S3_READY) ## run the S3 tests, then real S3 clients
## CLIENT="restic rclone" runs only those
	$(if $(CLIENT),,$(IN_PARALLEL) tests/s3 tests/integration/test_other_servers.py::test_import_brings_every_object)
	$(PY) -m tests.clients.run --python $(S3_VENV)/bin/python $(CLIENT)

S3_TESTS ?=
s3-conformance: $(S3_READY) ## run a checkout of ceph/s3-tests (S3_TESTS=folder)
	@test -n "$(S3_TESTS)" || { echo "specify the suite: S3_TESTS=DIR make s3-conformance (a checkout of ceph/s3-tests)"; exit 2; }
	$(PY) -m tests.s3.conformance.run --suite $(S3_TESTS) --python $(S3_VENV)/bin/python

console: $(READY) ## test every console page in Chromium
## PICTURES=folder saves screenshots
	CONSOLE_PICTURES=$(PICTURES) $(CAMPAIGN) -m campaign tests/console

SQLMAP ?=
sql-guard: $(READY) ## count the errors of the SQL injection detector
## SQLMAP=folder adds the attacks of sqlmap
	$(PY) -m tests.sql_corpus.rates $(if $(SQLMAP),--sqlmap "$(SQLMAP)")

matrix: $(READY) ## test across dependencies, file systems and processors
## ONLY="lowest xfs" selects some
	$(PY) -m tools.matrix $(if $(ONLY),--only $(ONLY))

##@ Simulation and fault injection

SEEDS ?=
sim: $(READY) ## simulate a cluster with faults for five minutes
## SEEDS=1000 runs that many seeds instead
	$(PY) -m tests.sim.run $(if $(SEEDS),--seeds $(SEEDS))

SIMULATORS := regions failovers bundles relays routes shards mirrors
.PHONY: $(SIMULATORS:%=sim-%) $(SIMULATORS:%=mutants-%)
$(SIMULATORS:%=sim-%): sim-%: $(READY) ## run another simulator in the same way
## NAME: $(SIMULATORS)
	$(PY) -m tests.sim.$*.run $(if $(SEEDS),--seeds $(SEEDS))

sim-survival: $(READY) ## compare what-if with the truth in 3,000 drawn clusters
	$(PY) -m tests.sim.survival.run $(if $(SEEDS),--seeds $(SEEDS))

MUTANTS ?=
mutants: $(READY) ## check that the simulator finds planted bugs
## MUTANTS="name name" selects some
	$(PY) -m tests.sim.mutate $(MUTANTS)

$(SIMULATORS:%=mutants-%): mutants-%: $(READY) ## do the same for the simulator NAME
	$(PY) -m tests.sim.mutate --$* $(MUTANTS)

ROUNDS ?= 20
SEED ?= 1
power-loss: $(READY) ## test real daemons under power loss (ROUNDS, SEED)
	$(PY) -m tests.power_loss.campaign --rounds $(ROUNDS) --seed $(SEED)

claims: $(READY) ## destroy what real clusters say they can lose (SEEDS, SEED)
## needs root; KIND=standby draws one kind, COMMIT=hash another release
	$(PY) -m tests.claims.run --seed $(SEED) $(if $(SEEDS),--seeds $(SEEDS)) $(if $(KIND),--kind $(KIND)) $(if $(COMMIT),--commit $(COMMIT))

company: $(READY) ## compare a company's access with a model (SEEDS, SEED)
## needs slapd and make ldap; COMMIT=hash tests release 1.5
	$(PY) -m tests.company.run --seed $(SEED) $(if $(SEEDS),--seeds $(SEEDS)) $(if $(COMMIT),--commit $(COMMIT))

ageing: $(READY) ## take real daemons through 400 days with disk accidents
## needs root; NODES=1 DAYS=0 ONLY="hung-disk" is short
	code=0; $(PY) -m tests.ageing.run --seed $(SEED) $(if $(NODES),--nodes $(NODES)) $(if $(DAYS),--days $(DAYS)) $(if $(ONLY),--only $(ONLY)) || code=$$?; \
	$(if $(NODES)$(DAYS)$(ONLY),,$(PY) -m perf.blocks.bench_growth;) exit $$code

partitions: $(READY) ## test real daemons on cut, lossy and slow links
## ONLY="ring,regions" selects some
	$(PY) -m tests.partitions.run --only "$(ONLY)"

MINUTES ?= 10
history: $(READY) ## check linearizability under faults (MINUTES, SEED)
	$(PY) -m tests.history.run --minutes $(MINUTES) $(if $(filter file,$(origin SEED)),,--seed $(SEED))

fuzz: $(READY) ## fuzz S3, then the RPC between nodes (MINUTES, SEED)
	$(PY) -m tests.property.api.s3.fuzz --minutes $(MINUTES) $(if $(filter file,$(origin SEED)),,--seed $(SEED))
	$(PY) -m tests.property.net.rpc.fuzz --minutes $(MINUTES) $(if $(filter file,$(origin SEED)),,--seed $(SEED))

EXAMPLES ?= 25
fuzz-rest: $(S3_READY) ## fuzz the REST API with schemathesis (EXAMPLES, SEED)
	$(PY) -m tests.openapi.run $(S3_VENV)/bin/schemathesis --max-examples $(EXAMPLES) --seed $(SEED)

##@ Benchmarks

perf: $(READY) ## run all benchmarks; QUICK=1 runs their short forms
## ONLY="raft store" selects subjects or benchmarks
	$(PY) -m perf.suite $(if $(QUICK),--quick) $(if $(ONLY),--only $(ONLY))

full: $(READY) ## measure healing and requests in a full store on hard disks
## needs root and FUSE; QUICK=1 runs the short forms
	$(PY) -m perf.suite $(if $(QUICK),--quick) --only full

perf-list: $(READY) ## list the subjects and their benchmarks
	@$(PY) -m perf.suite --list $(if $(ONLY),--only $(ONLY))

perf-gate: $(READY) ## fail if this tree is slower than the saved run
## KEEP=1 saves this run; KEPT=file names the saved one
## WAIT=seconds waits for an idle machine
	$(PY) -m perf.gate $(if $(KEEP),--keep) $(if $(KEPT),--kept "$(KEPT)") $(if $(WAIT),--wait $(WAIT))

perf-cost: $(READY) ## measure the processor time of each kind of request
## AGAINST=tree compares; FLAME=folder draws flame graphs
	$(PY) -m perf.api.bench_cost $(if $(AGAINST),--against $(AGAINST)) $(if $(FLAME),--flame $(FLAME))
	$(PY) -m perf.api.bench_iam

scale: $(READY) ## measure the control logic at 1 to 1,000 nodes
## QUICK=1 is shorter; KEEP=1 saves the table
	$(PY) -m perf.cluster.bench_scale $(if $(QUICK),--quick) $(if $(KEEP),--keep)

##@ Packaging

dist: $(READY) ## build wheel, sdist, SBOM and checksums in dist/release
## KEY=file signs them and adds the artefact for slots
	$(PY) -m tools.release.dist dist/release $(if $(KEY),--key "$(KEY)")

deb: $(READY) ## build Debian packages for this system in dist/release
## LDAP=1 compiles LDAP support in, also for dist
	$(PY) -m tools.release.deb dist/release

ENGINE ?= docker
REPOSITORY ?= dwd
image: ## build the container images REPOSITORY:RELEASE and REPOSITORY:RELEASE-root
## ENGINE=podman or buildah; BASE=another base image
	release=$$(sed -n 's/^VERSION = "\(.*\)"/\1/p' dwd/base/version.py); \
	build() { BUILDAH_FORMAT=docker BUILDAH_LAYERS=true $(ENGINE) build --file deploy/docker/Dockerfile "$$@" \
		--build-arg RELEASE="$$release" --build-arg REVISION="$$(git rev-parse HEAD)" $(if $(BASE),--build-arg BASE="$(BASE)") .; }; \
	build --tag "$(REPOSITORY):$$release" && build --tag "$(REPOSITORY):$$release-root" --target root

helm: $(READY) ## lint and test the Helm chart, and pack it into dist/
	@command -v helm > /dev/null || { echo "helm is needed (docs/development.md#testing)"; exit 2; }
	helm lint --strict --kube-version 1.30.0 deploy/helm/dwd
	$(CAMPAIGN) -rs tests/kubernetes
	helm package --destination dist deploy/helm/dwd

man: $(READY) ## write the man pages into dist/man
	rm -rf dist/man
	$(PY) tools/man.py dist/man

# The virtual environments that the targets above depend on.

# Rebuilt only when the lock or the project's own description changed. pip checks every hash.
# The locks are complete. Without --no-deps, an older pip looks for the newest release of a dependency with an extra.
# Our own code is compiled here because many containers forbid Python to cache it: each start would do it again.
$(READY): requirements.lock pyproject.toml
	@$(PYTHON) -c "import ensurepip" || { echo "Python 3.15 with its venv module is needed; PYTHON=PATH names it"; exit 1; }
	test -x $(PY) || $(PYTHON) -m venv --clear $(VENV)
	@echo "installing into $(VENV), which takes a minute or two"
	$(PY) -m pip install --quiet --disable-pip-version-check --no-deps --require-hashes --only-binary :all: -r requirements.lock
	$(PY) -m pip install --quiet --disable-pip-version-check --no-index --no-deps --no-build-isolation --editable .
	$(PY) -m compileall -q dwd dwctl
	touch $(READY)

# Clients of S3 and PostgreSQL, in an environment of their own: some are large, and they pin each other's versions.
$(S3_READY): requirements-s3.lock tests/clients/javascript/package-lock.json | $(READY)
	test -x $(S3_VENV)/bin/python || $(CLIENTS_PYTHON) -m venv --clear $(S3_VENV)
	@echo "installing clients into $(S3_VENV), which takes a minute or two"
	$(S3_VENV)/bin/python -m pip install --quiet --disable-pip-version-check --no-deps --require-hashes --only-binary :all: -r requirements-s3.lock
	@if command -v npm > /dev/null; then mkdir -p $(S3_VENV)/javascript && \
		cp tests/clients/javascript/package*.json $(S3_VENV)/javascript && \
		npm ci --prefix $(S3_VENV)/javascript --no-audit --no-fund --loglevel=error; fi
	touch $(S3_READY)

# Analysers and pip-audit, in an environment of their own: they pin their dependencies narrowly.
$(SECURITY_READY): requirements-security.lock | $(READY)
	test -x $(SECURITY_VENV)/bin/python || $(PYTHON) -m venv --clear $(SECURITY_VENV)
	@echo "installing analysers into $(SECURITY_VENV)"
	$(SECURITY_VENV)/bin/python -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --require-hashes --only-binary :all: -r requirements-security.lock
	touch $(SECURITY_READY)
