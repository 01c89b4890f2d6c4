# Every target sets up its own environment. `run`, `quick`, `test` and `check` call no program but Python.

PYTHON ?= python3
VENV := .venv
BIN := $(VENV)/bin
READY := $(VENV)/.ready
CHECK := $(VENV)/.with-check
TEST := $(VENV)/.with-test
TOOLS := $(VENV)/.with-dev
PROGRAMS := .venv-programs
NATIVE := .venv-native
NATIVE_READY := $(NATIVE)/.ready
LOCK ?= .ci/constraints.txt
PIP := $(BIN)/python -m pip install --quiet --disable-pip-version-check $(if $(LOCK),--constraint $(LOCK))
# An isolated build would ignore the lock file.
INSTALL := $(PIP) hatchling && $(PIP) --no-build-isolation --editable

# Tests start hundreds of servers, and without cached bytecode each would recompile every module. Unbuffered output
# would hide buffering bugs that users see.
unexport PYTHONDONTWRITEBYTECODE PYTHONUNBUFFERED

# Tests with real clusters wait for much of their time, so there is one more worker than there are CPUs.
WORKERS ?= $(shell $(PYTHON) -c 'import os; print(min(os.cpu_count() + 1, 8))')
PYTEST := -m pytest -q -rfE
PARALLEL := $(PYTEST) -n $(WORKERS)
QUICKLY := $(PARALLEL) --hypothesis-profile=quick
# The tests of the first tier hardly wait, and each further worker would collect all tests again.
FIRST := $(PYTEST) -n logical --maxprocesses=8 --hypothesis-profile=quick
# CONTRIBUTING.md explains the markers.
SHORT := not long and not alone
USUAL := $(SHORT) and not promise and not extra
files = $(foreach path,$(wildcard $1/*),$(if $(wildcard $(path)/*),$(call files,$(path)),$(path)))

define HELP
make run        start three nodes and their dashboard
make quick      lint, types and the fast tests, before each commit; ONLY=raft tests one folder
make test       the fast tests, one seed of every oracle, and a real cluster that loses its leader
make ci         what a pull request must pass; needs root
make test-all   everything that a release must pass; takes hours
make sim        500 random simulated clusters; RUNS=n, SEED=n
make fuzz       random input for the state machine and every decoder; TARGET=name, SECONDS=n
make programs   Celery, RQ and other programs on a cluster, beside Redis
make soak       an hour of real programs under faults
make bench      measure and write the tables of performance
make docs       write the manual's tables of commands and settings
make dist       build the packages
make clean      remove the environments and all that was built
CONTRIBUTING.md has the rest.
endef

.PHONY: help setup setup-all lock run quick test ci test-all test-ecosystem outages check tidy coverage docs site sim \
	mutants programs setup-programs suites fuzz soak dist native bench fairness instructions clean

help:
	@$(info $(HELP))$(PYTHON) -c ''

include .ci/stages.mk

# Installs BalsaDB and its dependencies. Development tools are installed by the first target that needs them.
setup: $(READY)

setup-all: $(TOOLS)

# An environment whose Python has been removed, as by an upgrade of the system, is made anew.
BROKEN := $(if $(wildcard $(VENV)/pyvenv.cfg),$(if $(realpath $(BIN)/python),,$(BIN)/pip))
.PHONY: $(BROKEN)

$(BIN)/pip:
	python="$$($(PYTHON) .ci/python.py)" && "$$python" -m venv $(if $(BROKEN),--clear) $(VENV)

$(READY): pyproject.toml $(LOCK) $(BROKEN) | $(BIN)/pip
	$(INSTALL) .
	@echo > $@

$(TOOLS): pyproject.toml $(LOCK) $(BROKEN) | $(BIN)/pip
	$(INSTALL) '.[compiler,check,test,dev]'
	@echo > $@ && echo > $(CHECK) && echo > $(TEST) && echo > $(READY)

$(VENV)/.with-%: pyproject.toml $(LOCK) $(BROKEN) | $(BIN)/pip
	$(INSTALL) '.[$*]'
	@echo > $@ && echo > $(READY)

# Brings the lock file into line with pyproject.toml. UPGRADE=1 also moves to the newest releases.
lock: | $(BIN)/pip
	$(PIP) uv
	$(BIN)/uv pip compile --quiet pyproject.toml $(addprefix --extra=,compiler check test dev) --universal \
		--python-version 3.14 --no-annotate --custom-compile-command 'make lock' $(if $(UPGRADE),--upgrade) -o $(LOCK)

# A three-node cluster on this machine; Ctrl-C ends it. BASE_PORT=7101 moves its ports.
run: $(READY)
	$(BIN)/balsadb demo $(if $(BASE_PORT),--base-port $(BASE_PORT))

# Before every commit: lint, types and every fast test. ONLY=kv runs the fast tests of one folder, and nothing else.
quick: $(if $(ONLY),,check) $(TEST)
	$(BIN)/python $(FIRST) -m 'first and not oracle' tests/$(ONLY)

# The fast tests and the oracles. The last lines list what was skipped because a program is missing.
test: $(TEST)
	$(BIN)/python $(FIRST) -m first -o cache_dir=$(VENV)/.test

ci:
	.ci/run

# CI, and in its environments all that it leaves out. What runs least often comes first, since it fails most often.
# After a failure or Ctrl-C, the same command continues on the same commit.
test-all:
	@.ci/install
	@MAKEFLAGS="VENV=.venv-ci NATIVE=.venv-ci-native" $(EVERYTHING) \
		$(PYTHON) .ci/run_stages.py --resume build/test-all test-long test-kubernetes test-alone mutants ci \
		test-native-alone test-native-long test-oldest-libraries test-levels \
		test-without-linux 'outages PAGE=' test-last-release test-properties test-searches sim sim-kinds

# What follows other projects' newest releases, and may fail without a change of ours.
test-ecosystem:
	@$(PYTHON) .ci/run_stages.py --resume build/test-ecosystem test-settings programs 'programs NAMES=--proxy' \
		suites 'suites NAMES=--proxy'

# The lines and branches that the fast and `slow` tests run in their own processes, in build/coverage/. ONLY=raft for one folder.
coverage: $(TOOLS)
	$(BIN)/python $(QUICKLY) -m '$(USUAL)' --timeout=600 --cov --cov-report=term --cov-report=html tests/$(ONLY)

check: $(CHECK)
	$(BIN)/ruff check
	$(BIN)/ruff format --check
	$(BIN)/mypy
	$(BIN)/lint-imports
	$(BIN)/python .ci/tidy.py

# Lowers or drops the entries of .ci/tidy.txt whose class or function has shrunk.
tidy: $(READY)
	$(BIN)/python .ci/tidy.py --update

# Regenerates the documentation's tables of commands and settings from the source.
docs: $(TEST)
	$(BIN)/python tests/command_tables.py
	$(BIN)/python tests/settings_tables.py

# Random simulated clusters. SEED=n sets the first seed, to repeat a run. PROXY=1 runs only the proxy,
# LEASES=1 turns read leases on in every run, SPLITS=1 splits a database off, and SPREADS=1 spreads one.
# SEARCHES=1 compares searches with a model. OUTAGES=1 runs long outages, foreign clusters and restores.
# LOSSES=1 abandons a lost shard. CONFIRMED=1 lets clients confirm reads. STANDBYS=1 adds standbys.
# LENGTH=n makes each run n times as long.
sim: $(READY)
	$(BIN)/balsadb sim --runs $(or $(RUNS),500) $(if $(SEED),--seed $(SEED)) $(if $(PROXY),--proxy) \
		$(if $(LEASES),--leases) $(if $(SPLITS),--splits) $(if $(SPREADS),--spreads) \
		$(if $(SEARCHES),--searches) $(if $(OUTAGES),--outages) $(if $(LOSSES),--losses) \
		$(if $(CONFIRMED),--confirmed-reads) $(if $(STANDBYS),--standbys) $(if $(LENGTH),--length $(LENGTH))

# Mutation tests: plants each bug of the catalogue, which the simulator or a named test must find.
mutants: $(TEST)
	$(BIN)/python $(PYTEST) tests/mutants

# Runs the newest versions of popular Redis applications on a cluster and on Redis. NAMES="rq celery" selects some,
# and PACKAGES="celery==5.3.* redis==4.6.*" installs other versions. NAMES=--shard runs them in a shard.
# Three of the programs need Node.js and npm.
programs: setup-programs
	$(PROGRAMS)/bin/python tests/programs/run.py $(NAMES)

setup-programs: $(TOOLS)
	$(BIN)/uv venv --quiet --allow-existing --python $(BIN)/python $(PROGRAMS)
	$(BIN)/uv pip install --quiet --upgrade --python $(PROGRAMS)/bin/python -e '.[programs]' $(PACKAGES)

# Other projects' own test suites, on a node and on Redis; prints the tests that differ. NAMES="rq kombu" selects some.
suites: $(TOOLS)
	PYTHONPATH=tests $(BIN)/python -m suites $(NAMES)

# Fuzzes the state machine, the proxy, Celery and every decoder, each for SECONDS (default 20) or with INPUTS inputs,
# starting at SEED. TARGET="commands peer_frames" selects some, and BUILD=native uses the compiled package.
fuzz: $(if $(filter native,$(BUILD)),$(NATIVE_READY),$(if $(filter celery settings,$(or $(TARGET),celery)),$(TOOLS),$(TEST)))
	PYTHONPATH=tests $(if $(filter native,$(BUILD)),$(NATIVE)/bin,$(BIN))/python -m fuzz $(TARGET) \
		$(if $(SECONDS),--seconds $(SECONDS)) $(if $(INPUTS),--inputs $(INPUTS)) $(if $(SEED),--seed $(SEED))

# Real programs with default settings in every kind of outage; writes the results into PAGE. NAMES="frozen restore"
# selects columns. It needs Node.js and an idle machine. The logs are in build/outages/.
outages: PAGE = docs/outages.md
outages: $(TOOLS)
	PYTHONPATH=tests unshare -rm $(BIN)/python -m outages $(NAMES) $(if $(PAGE),--page $(PAGE))

# Looks for leaks in the compiled package, then runs real programs on it for an hour, with a fault every minute.
# MINUTES=10 runs for less, and ONLY=leaks, overload or faults runs one phase. The results are in build/soak/.
soak: $(NATIVE_READY)
	PYTHONPATH=tests $(NATIVE)/bin/python -m soak $(if $(MINUTES),--minutes $(MINUTES)) $(if $(SEED),--seed $(SEED)) \
		$(if $(ONLY),--only $(ONLY))

# The documentation as a site in site/built/, with search; `zensical serve` in site/ shows a live preview.
site: $(TOOLS)
	$(INSTALL) '.[site]'
	$(BIN)/python site/pages.py
	cd site && $(abspath $(BIN))/zensical build --clean

# Builds into dist/: an sdist, a pure Python wheel, compiled wheels, and the client-only package. Compiling takes minutes
# for each Python version and architecture in pyproject.toml; without Docker, only this machine's are built.
dist: $(TOOLS)
	BALSADB_NATIVE= $(BIN)/python -m hatchling build
	cd client && $(abspath $(BIN))/python -m hatchling build -d ../dist
	$(INSTALL) '.[wheels]'
	if docker info > /dev/null 2>&1; then \
		$(BIN)/cibuildwheel --platform linux --output-dir dist; \
	else \
		BALSADB_NATIVE=pgo $(BIN)/python -m hatchling build -t wheel -d dist/local && \
		PATH="$(abspath $(BIN)):$$PATH" $(BIN)/auditwheel repair --wheel-dir dist dist/local/*.whl && \
		rm -r dist/local; \
	fi

# An environment with the compiled package, as in production; needs a C compiler and takes minutes. It imports its
# dependencies from the main environment.
native: $(NATIVE_READY)

$(NATIVE_READY): $(TOOLS) hatch_build.py $(filter-out %.pyc %/__pycache__,$(call files,src))
	@rm -rf $(NATIVE)
	BALSADB_NATIVE=1 $(BIN)/python -m hatchling build -t wheel -d $(NATIVE)/wheel
	$(BIN)/python -m venv --without-pip $(NATIVE)
	$(BIN)/python -m pip --python $(NATIVE)/bin/python install --quiet --disable-pip-version-check --no-deps \
		--no-index $(NATIVE)/wheel/*.whl
	$(BIN)/python -c 'import sysconfig; print(sysconfig.get_path("purelib"))' \
		> "$$($(NATIVE)/bin/python -c 'import sysconfig; print(sysconfig.get_path("purelib"))')/first.pth"
	@touch $@

# Measures all tables of docs/performance.md and the README, and writes them there.
# benchmarks/README.md says what it needs. RELEASED=PYTHON adds columns for the compiled last release of that Python.
bench: $(NATIVE_READY) $(VENV)/.with-bench
	$(NATIVE)/bin/python benchmarks/page.py --plain $(BIN)/python $(if $(RELEASED),--release $(RELEASED))
	$(NATIVE)/bin/python benchmarks/page_cache.py --write
	$(NATIVE)/bin/python benchmarks/documents.py
	$(NATIVE)/bin/python benchmarks/text.py $(if $(PGVECTOR),--postgres $(PGVECTOR))
	$(NATIVE)/bin/python benchmarks/text.py --million
	$(NATIVE)/bin/python benchmarks/vectors.py $(if $(PGVECTOR),--postgres $(PGVECTOR))
	$(NATIVE)/bin/python benchmarks/vectors.py --million
	$(NATIVE)/bin/python benchmarks/spreading.py

# Mixes of heavy readers for MINUTES (default 20), which must neither stall a node nor exhaust its memory. SEED=n repeats
# a run, BUILD=native uses the compiled package, ONLY="JSON. KEYS" selects reads, and DIRECTORY keeps the loaded data.
fairness: $(if $(filter native,$(BUILD)),$(NATIVE_READY),$(TEST))
	$(if $(filter native,$(BUILD)),$(NATIVE)/bin,$(BIN))/python benchmarks/fairness.py \
		$(if $(MINUTES),--minutes $(MINUTES)) $(if $(SEED),--seed $(SEED)) $(if $(ONLY),--only $(ONLY)) \
		$(if $(DIRECTORY),--directory $(DIRECTORY))

# Fails if a command takes over 5 % more instructions than in the last release, or than it did since; needs valgrind.
# UPDATE=1 records a gain. ONLY="Clerk proxy" counts the loads whose names contain one of these words.
instructions: $(TEST)
	$(BIN)/python benchmarks/instructions.py $(if $(UPDATE),--update) $(if $(ONLY),--only $(ONLY))

clean:
	rm -rf .venv* build dist site/pages site/built site/.cache .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache
