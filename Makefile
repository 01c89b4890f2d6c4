# Every target sets up its own environment: a machine needs Python >= 3.11 with pip, and make.

PYTHON ?= python3
VENV := .venv
BIN := $(VENV)/bin
READY := $(VENV)/.ready
TOOLS := $(VENV)/.tools
PROGRAMS := .venv-programs
NATIVE := .venv-native
NATIVE_READY := $(NATIVE)/.ready

# Tests start hundreds of servers, and each would translate all of its modules anew. And streams that are written
# through hide what users see.
unexport PYTHONDONTWRITEBYTECODE PYTHONUNBUFFERED

QUICK := $(addprefix tests/,cli client kv raft replica resp wire deploy/test_native.py mutants/test_places.py test_*.py)

.PHONY: setup run quick quick-tests test check docs site sim mutants programs fuzz dist native test-native bench clean

# What it takes to use BalsaDB. The tools of its developers come with the first target that needs them.
setup: $(READY)

$(READY): pyproject.toml
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11) and "BalsaDB needs Python 3.11 or newer; set PYTHON=python3.x")'
	$(PYTHON) -m venv $(VENV)
	$(BIN)/python -m pip install --quiet --disable-pip-version-check -e .
	@touch $@

$(TOOLS): $(READY)
	$(BIN)/python -m pip install --quiet --disable-pip-version-check -e '.[dev]'
	@touch $@

# A three-node cluster on this machine; Ctrl-C ends it.
run: $(READY)
	$(BIN)/balsadb demo

# Within a minute, before every commit: style, types, and the tests that need no processes.
quick: check quick-tests

quick-tests: $(TOOLS)
	$(BIN)/python -m pytest -q -n logical --hypothesis-profile=quick -m 'not slow and not alone' $(QUICK)

# All tests but those of the simulator's seeds and bugs on purpose, which `make sim` runs; with real processes too.
# Some use programs beside Python: the last line says which are not installed. Files run beside each other, and
# after them, one by one, the tests that measure. `.venv/bin/pytest tests/...` repeats one by itself.
test: $(TOOLS)
	$(BIN)/python -m pytest -q -rfE -n auto -m 'not alone' --ignore=tests/mutants
	$(BIN)/python -m pytest -q -rfE -m alone --ignore=tests/mutants
	@$(BIN)/python tests/installed.py

check: $(TOOLS)
	$(BIN)/ruff check
	$(BIN)/ruff format --check
	$(BIN)/mypy
	$(BIN)/lint-imports

# The tables of commands in the documentation, made from the program.
docs: $(TOOLS)
	$(BIN)/python tests/command_tables.py

# Random simulated clusters. SEED=n repeats those of a run.
sim: $(READY)
	$(BIN)/balsadb sim --runs $(or $(RUNS),500) $(if $(SEED),--seed $(SEED))

# Every bug that we know how to make is planted, and must be found.
mutants: $(TOOLS)
	$(BIN)/python -m pytest -q tests/mutants

# Programs that teams run on Redis, on a cluster and beside it on a Redis, in their newest versions. NAMES="rq celery"
# chooses, and PACKAGES="celery==5.3.* redis==4.6.*" has other versions.
programs: $(TOOLS)
	$(BIN)/uv venv --quiet --allow-existing --python $(BIN)/python $(PROGRAMS)
	$(BIN)/uv pip install --quiet --upgrade --python $(PROGRAMS)/bin/python -e '.[programs]' $(PACKAGES)
	$(PROGRAMS)/bin/python tests/programs/run.py $(NAMES)

# Hostile input for every decoder, SECONDS each (20), or INPUTS each. TARGET="resp_requests peer_frames" chooses.
fuzz: $(TOOLS)
	PYTHONPATH=tests $(BIN)/python -m fuzz $(TARGET) $(if $(SECONDS),--seconds $(SECONDS)) $(if $(INPUTS),--inputs $(INPUTS))

# The documentation as a site in site/built/, with search; `zensical serve` in site/ shows it while one writes.
site: $(TOOLS)
	$(BIN)/python -m pip install --quiet --disable-pip-version-check -e '.[site]'
	$(BIN)/python site/pages.py
	cd site && $(abspath $(BIN))/zensical build --clean

# In dist/: an sdist, a wheel that runs everywhere, compiled ones, and one of the client alone. Compiling takes minutes
# for each Python and processor that pyproject.toml names; without Docker it is done for this machine and Python alone.
dist: $(TOOLS)
	BALSADB_NATIVE= $(BIN)/python -m hatchling build
	cd client && $(abspath $(BIN))/python -m hatchling build -t wheel -d ../dist
	$(BIN)/python -m pip install --quiet --disable-pip-version-check -e '.[wheels]'
	if docker info > /dev/null 2>&1; then \
		$(BIN)/cibuildwheel --platform linux --output-dir dist; \
	else \
		BALSADB_NATIVE=1 $(BIN)/python -m hatchling build -t wheel -d dist/local && \
		PATH="$(abspath $(BIN)):$$PATH" $(BIN)/auditwheel repair --wheel-dir dist dist/local/*.whl && \
		rm -r dist/local; \
	fi

# An environment in which the package is compiled, as on a server that shall be fast; wants a C compiler and takes
# minutes. What else it needs it finds in the first environment.
native: $(NATIVE_READY)

$(NATIVE_READY): $(TOOLS) hatch_build.py $(shell find src -type f ! -name '*.pyc')
	@rm -rf $(NATIVE)
	BALSADB_NATIVE=1 $(BIN)/python -m hatchling build -t wheel -d $(NATIVE)/wheel
	$(BIN)/python -m venv --without-pip $(NATIVE)
	$(BIN)/python -m pip --python $(NATIVE)/bin/python install --quiet --disable-pip-version-check --no-deps \
		--no-index $(NATIVE)/wheel/*.whl
	$(BIN)/python -c 'import sysconfig; print(sysconfig.get_path("purelib"))' \
		> "$$($(NATIVE)/bin/python -c 'import sysconfig; print(sysconfig.get_path("purelib"))')/first.pth"
	@touch $@

# The compiled package: tests that put nothing of their own in the place of a compiled class, and the simulator.
test-native: $(NATIVE_READY)
	$(NATIVE)/bin/python -m pytest -q -n auto -m 'not slow' tests/raft tests/wire tests/resp tests/client \
		tests/kv/lua tests/kv/test_functions.py tests/server/test_native_disk.py
	$(NATIVE)/bin/python -m pytest -q -n auto -m 'not alone' tests/raft/test_safety.py \
		tests/kv/test_determinism.py tests/deploy/test_native.py \
		tests/e2e/test_real_clients.py tests/e2e/test_failures.py tests/e2e/test_restarts.py \
		tests/e2e/test_hostile_input.py tests/e2e/test_backup.py tests/e2e/test_users.py \
		tests/e2e/test_tracking.py tests/e2e/test_key_tools.py tests/server/test_operators.py \
		--deselect tests/server/test_operators.py::test_a_monitor_that_does_not_read_is_closed_and_holds_up_no_other_client
	$(NATIVE)/bin/python -m pytest -q -m alone tests/e2e/test_hostile_input.py
	$(NATIVE)/bin/balsadb sim --runs $(or $(RUNS),300) $(if $(SEED),--seed $(SEED))

# Compiled, beside etcd and Redis; wants etcd-server, redis-server, gcc and Go.
bench: $(NATIVE_READY)
	$(NATIVE)/bin/python benchmarks/throughput.py
	$(NATIVE)/bin/python benchmarks/scale.py
	$(NATIVE)/bin/python benchmarks/failover.py
	$(NATIVE)/bin/python benchmarks/storage.py

clean:
	rm -rf .venv* dist site/pages site/built site/.cache .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache
