# The stages of .ci/run, `make test-all` and `make test-ecosystem`. The Makefile includes this file.

# The tests of the compiled package. The other folders replace compiled classes with test doubles.
COMPILED_CORE := $(addprefix tests/,compatibility raft wire resp lua kv/*/test_*against_redis.py \
	kv/apply/test_determinism.py kv/apply/test_notifications.py kv/commands/test_dump.py kv/commands/test_functions.py \
	kv/commands/test_lcs.py server/clients/test_operators.py deploy/test_native.py fuzz/commands fuzz/searches)
COMPILED_PROCESSES := $(addprefix tests/,e2e cli client proxy redis_py)
COMPILED := $(COMPILED_PROCESSES) $(COMPILED_CORE)
# Of the long tests with real processes, those whose subject is the node rather than a tool or a client.
COMPILED_LONG := $(COMPILED_CORE) tests/soak/leaks \
	$(patsubst %,tests/e2e/test_%.py,nemesis exactly_once bugs_in_commands attacks \
	hostile_input large_collections snapshots secured failures recover)

CRASHES := tests/sim/test_crash_points.py tests/storage
KUBERNETES := tests/deploy/test_kubernetes.py
# Finds the programs of .ci/install, and lets a test fail instead of skipping it if one is missing.
EVERYTHING := PATH="$(CURDIR)/.venv-tools/bin:$$PATH" BALSADB_TEST_EVERYTHING=1

.PHONY: test-rest test-usual test-promises test-crashes test-native test-without-linux test-properties test-long \
	test-kubernetes test-alone test-native-long test-native-alone test-oldest-libraries \
	test-last-release test-levels sim-kinds test-searches test-settings

# The short tests that `make test` leaves out, and those that its last run skipped for a missing program.
test-rest: $(TOOLS)
	$(BIN)/python $(QUICKLY) -m '$(SHORT) and not promise' -o cache_dir=$(VENV)/.test --rest

# `make test` and the `slow` tests, for other platforms than that of CI.
test-usual: $(TEST)
	$(BIN)/python $(QUICKLY) -m 'first or ($(USUAL))' -o cache_dir=$(VENV)/.test-usual

# A short run of each promise with real processes, and a sample of the planted bugs.
test-promises: $(TOOLS)
	$(BIN)/python $(QUICKLY) -m '$(SHORT) and promise' tests/outages tests/mutants tests/e2e tests/compatibility

# The long tests that crash a node at every step of a write.
test-crashes: $(TEST)
	$(BIN)/python $(PYTEST) -n logical -m 'long and not alone' $(CRASHES)

# The fast and `slow` tests among COMPILED, and the simulator, on the compiled package.
test-native: $(NATIVE_READY)
	$(NATIVE)/bin/python $(QUICKLY) -m '$(USUAL)' $(COMPILED)
	$(NATIVE)/bin/balsadb sim --runs $(or $(RUNS),50) $(if $(SEED),--seed $(SEED))

# `make test-usual` with Linux's own files and calls hidden, as a stand-in for macOS. The pytest plugin that comes
# with the extra `bench` can't be imported without them.
test-without-linux: $(TEST)
	PYTHONPATH="$(CURDIR)/tests/without_linux$${PYTHONPATH:+:$$PYTHONPATH}" \
		$(BIN)/python $(QUICKLY) -m 'first or ($(USUAL))' -o cache_dir=$(VENV)/.test-without-linux \
		-p no:langsmith_plugin

# The Hypothesis tests with 100 examples each instead of 20.
test-properties: $(TOOLS)
	$(BIN)/python $(PARALLEL) -m 'hypothesis and $(SHORT)'

test-long: $(TOOLS)
	$(BIN)/python $(PARALLEL) -m 'long and not alone' $(addprefix --ignore=,tests/mutants $(CRASHES) $(KUBERNETES))

# The Helm chart on a real control plane. It needs root, and micromamba to install Kubernetes.
test-kubernetes: $(TEST)
	.ci/install --kubernetes
	$(EVERYTHING) $(BIN)/python $(PYTEST) $(KUBERNETES)

test-alone: $(TOOLS)
	$(BIN)/python $(PYTEST) -m alone

test-native-long: $(NATIVE_READY)
	$(NATIVE)/bin/python $(PARALLEL) -m '(long or promise or extra) and not alone' $(COMPILED_LONG)
	$(NATIVE)/bin/python $(QUICKLY) -m 'extra and $(SHORT) and not promise' $(COMPILED_PROCESSES)

test-native-alone: $(NATIVE_READY)
	$(NATIVE)/bin/python $(PYTEST) -m alone $(COMPILED)

# `make test-usual` with the lowest versions of the libraries that users' programs bring. Their own deprecation
# warnings are not our concern.
test-oldest-libraries: $(TOOLS)
	$(BIN)/uv venv --quiet --clear --seed --python $(BIN)/python .venv-oldest
	$(BIN)/uv pip install --quiet --python .venv-oldest/bin/python --resolution lowest-direct -e '.[check,test,dev]'
	PYTEST_ADDOPTS="-W ignore::DeprecationWarning" $(MAKE) test-usual VENV=.venv-oldest TEST=

# The last release's own tests, and the examples of its manual, against this version.
test-last-release: $(TOOLS)
	PYTHONPATH=tests $(BIN)/python -m compatibility.last_release

# What succeeds at an older feature level must get the same reply at the newest one.
test-levels: $(TEST)
	PYTHONPATH=tests $(BIN)/python -m fuzz levels --inputs $(or $(RUNS),100) $(if $(SEED),--seed $(SEED))

# New seeds of each kind of run that `make sim` leaves out, with long histories.
sim-kinds: $(READY)
	@RUNS=$(or $(RUNS),100) LENGTH=$(or $(LENGTH),4) $(PYTHON) .ci/run_stages.py build/sim-kinds \
		$(foreach kind,SPLITS SPREADS LOSSES SEARCHES PROXY OUTAGES CONFIRMED STANDBYS,'sim $(kind)=1')

# Compares searches with a brute-force model: RUNS new seeds of the simulator, then SECONDS of the fuzzer.
test-searches: $(TEST)
	$(BIN)/balsadb sim --searches --runs $(or $(RUNS),1000) $(if $(SEED),--seed $(SEED))
	PYTHONPATH=tests $(BIN)/python -m fuzz searches --seconds $(or $(SECONDS),900) --seed $(or $(SEED),$$(date +%s))

# Tries each setting that the manual gives for those applications.
test-settings: setup-programs
	$(BIN)/python $(PYTEST) tests/redis_py/test_documented_settings.py
