"""Compiles the hot modules when a wheel is built with BALSADB_NATIVE=1.

    BALSADB_NATIVE=1 pip install .

mypyc compiles type-annotated modules to C; the same sources run without it, only slower. So a plain
`pip install` needs no compiler, and a checkout is never compiled: it always runs the sources as edited.
docs/architecture/native.md has the rules for compiled modules.

BALSADB_NATIVE=pgo is for release wheels: an instrumented build serves a load on loopback, and a second build
is optimized with that profile. It takes about three times as long.
"""

from __future__ import annotations

import ast
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import chdir, suppress
from copy import deepcopy
from functools import partial
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

HOT = (
    "client/core/**/*.py",
    "client/failover/*.py",
    "client/protocol/encoding.py",
    "client/protocol/error_classes.py",
    "client/protocol/operations.py",
    "kv/apply/*.py",
    "kv/commands/**/*.py",
    "kv/documents/document.py",
    "kv/documents/selection.py",
    "kv/protocol/*.py",
    "kv/search/indexes/index.py",
    "kv/search/indexes/rows.py",
    "kv/search/indexes/upkeep.py",
    "kv/state/*.py",
    "kv/store/*.py",
    "kv/types/*.py",
    "lua/execution.py",
    "lua/functions.py",
    "lua/script.py",
    "lua/runtime/arrays.py",
    "lua/runtime/commands.py",
    "lua/runtime/host.py",
    "lua/runtime/loops.py",
    "lua/runtime/numbers.py",
    "lua/runtime/patterns.py",
    "lua/runtime/replies.py",
    "lua/runtime/run.py",
    "lua/runtime/text_builder.py",
    "lua/stdlib/json_*.py",
    "lua/stdlib/shortcuts.py",
    "protocol/*.py",
    "proxy/client.py",
    "proxy/clients.py",
    "proxy/policy.py",
    "proxy/states.py",
    "proxy/upstreams.py",
    "raft/*.py",
    "replica/*.py",
    "replica/*/*.py",
    "resp/*.py",
    "server/clients/context/client_state.py",
    "server/clients/dispatch/acl_gate.py",
    "server/clients/dispatch/command_group.py",
    "server/clients/dispatch/dispatcher.py",
    "server/clients/dispatch/handling.py",
    "server/clients/dispatch/node_commands.py",
    "server/clients/dispatch/transaction.py",
    "server/clients/net/authentication.py",
    "server/clients/net/base.py",
    "server/clients/net/client_input.py",
    "server/clients/net/connection.py",
    "server/clients/net/flow_control.py",
    "server/clients/net/heartbeats.py",
    "server/clients/net/input_buffer.py",
    "server/clients/net/memory_limit.py",
    "server/clients/net/quick_answers.py",
    "server/clients/net/registry.py",
    "server/clients/net/reply_queue.py",
    "server/clients/net/reply_weight.py",
    "server/clients/net/scheduler.py",
    "server/clients/net/timeouts.py",
    "server/clients/services/hotkeys.py",
    "server/clients/services/monitors.py",
    "server/clients/services/pause.py",
    "server/clients/services/slow_log.py",
    "server/clients/services/tracking.py",
    "server/peers/connections.py",
    "server/runtime/checkpoints.py",
    "server/runtime/clock.py",
    "server/runtime/disk.py",
    "server/runtime/disk_pace.py",
    "server/runtime/driver.py",
    "server/runtime/ticker.py",
    "server/runtime/log_io.py",
    "server/runtime/record_reader.py",
    "server/runtime/state_io.py",
    "server/status/introspection.py",
    "server/telemetry/change_reporter.py",
    "server/telemetry/counters.py",
    "server/telemetry/latency.py",
    "server/telemetry/leadership.py",
    "sim/watched.py",  # gains nothing, but subclasses a compiled class
    "storage/io/os_file.py",
    "storage/state/checkpoint_batch.py",
    "storage/wal/index.py",
    "storage/wal/log.py",
    "storage/wal/records.py",
    "util/doubles.py",
    "util/messagepack.py",
    "util/pieces.py",
    "wire/frame.py",
)
"""The modules that every command or log entry passes through, relative to src/balsadb."""
COLD = {
    "client/core/cluster": "cluster_map hello lineage",
    "client/failover": "errors",
    "kv/apply": "notifications owners",
    "kv/commands": "define describe functions search subcommands transactions",
    "kv/commands/json": "edits keys reads writes",
    "kv/commands/keys": "changes copy data_types databases dump memory slots value_copies",
    "kv/commands/node": "acl cluster config connection raft sentinel server wait",
    "kv/commands/streams": "info",
    "kv/commands/strings": "lcs",
    "kv/protocol": "event_classes setting_types",
    "kv/state": "libraries search_cache",
    "kv/store": "memory_backend",
    "kv/types": "tree_checks",
    "protocol": "errors",
    "raft": "handover invariants membership",
    "replica": "messages",
}
"""Modules in the HOT folders that don't show up in profiles and stay uncompiled."""

TRIAL = """
import asyncio, hashlib, subprocess, sys
from balsadb import Clerk
from balsadb.testing import LocalCluster

def run(words):
    subprocess.run([sys.executable, "-m", "balsadb", *words.split()], check=True)

async def put(servers):
    async with Clerk(servers) as clerk:
        for number in range(100):
            await asyncio.gather(*(clerk.put(f"{number}:{i}", "value") for i in range(64)))

SCRIPT = (
    "local most, some = tonumber(ARGV[1]), {} "
    "if redis.call('get', KEYS[2]) then redis.call('del', KEYS[2]) end "
    "for i = 1, 2 do some[i] = redis.call('incr', KEYS[2]) / 7 end redis.call('lindex', KEYS[1], most) "
    "redis.call('lpush', KEYS[1], unpack(some, 1, math.min(#some, 9))) redis.call('ltrim', KEYS[1], 0, most) "
    "return redis.call('expire', KEYS[1], 9)"
)
ELEMENTS = (
    "HSET h {0} v, HGET h {0}, LPUSH l {0} v, RPOP l, LINDEX l {0}, LTRIM l 0 2000, SADD s {0} m, SREM s m, "
    "SISMEMBER s {0}, ZADD z {1} {0}, ZSCORE z {0}, ZRANK z {0}, ZRANGE z 0 9, SET {0} v NX EX 9, DEL {0}"
)

async def use_types(servers):
    async with Clerk(servers) as clerk:
        for number in range(60):
            for words in ELEMENTS.split(", "):
                some = [words.format(number * i % 500, number).split() for i in range(64)]
                await asyncio.gather(*(clerk.execute(*command) for command in some))
            for words in ("EVAL", SCRIPT), ("EVALSHA", hashlib.sha1(SCRIPT.encode()).hexdigest()):
                await asyncio.gather(*(clerk.execute(*words, 2, f"l{number * i}", "n", 9) for i in range(64)))

with LocalCluster() as cluster:
    for flags in "--spread", "--spread --pipeline 16", "--pipeline 16", "":
        operations = "--operation set --operation get --operation append --operation incr"
        run(f"bench --servers {','.join(cluster.servers)} --seconds 1 {operations} {flags}")
    asyncio.run(put(cluster.servers))
    asyncio.run(use_types(cluster.servers))
    cluster.stop()
"""
"""The training workload for profile-guided optimization. Code that it does not run is optimized for size."""
TRIAL_SECONDS_MAX = 120
ROUNDED = ["-ffp-contract=off"]
"""Disables fused multiply-add, which rounds once where replicas on other CPUs round twice (rule S4)."""
DIRECT = ["-fvisibility=hidden"]
"""Lets compiled functions call each other directly instead of through the dynamic linker's tables."""
INSTRUMENTED = ["-fprofile-generate", "-fprofile-update=atomic"]
PROFILE_GUIDED = ["-fprofile-use", "-fprofile-correction", "-Wno-missing-profile", "-Wno-coverage-mismatch"]

FAILED = """
BalsaDB was not compiled: {reason}
It takes a C compiler and Python's headers (Debian: apt install gcc python3-dev). Without BALSADB_NATIVE=1 the
same package is built without them; it is only slower."""


class NativeBuildHook(BuildHookInterface[Any]):
    """Adds the compiled modules to a wheel, next to their sources."""

    PLUGIN_NAME = "custom"

    def _wanted(self, version: str = "standard") -> bool:
        mode = os.environ.get("BALSADB_NATIVE", "")
        if mode not in ("", "0", "1", "pgo"):
            self.app.abort(f"BALSADB_NATIVE is {mode!r}: set it to 1 to compile, or to 0")
        return self.target_name == "wheel" and version == "standard" and mode in ("1", "pgo")

    def dependencies(self) -> list[str]:
        """Return the build requirements: the compiler, and the runtime dependencies for the profiling run."""
        core = self.metadata.core
        return [*core.optional_dependencies["compiler"], *core.dependencies] if self._wanted() else []

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Compile the hot modules and add them to the wheel. A compiler failure aborts the build."""
        if not self._wanted(version):
            return
        self._home = Path(tempfile.mkdtemp(prefix="balsadb-native-"))
        try:
            libraries = compile_modules(
                Path(self.root) / "src", self._home, os.environ["BALSADB_NATIVE"] == "pgo"
            )
        except (Exception, SystemExit) as error:  # mypyc prints its errors and raises SystemExit
            shutil.rmtree(self._home, ignore_errors=True)
            reason = "see above" if isinstance(error, SystemExit) else f"{type(error).__name__}: {error}"
            self.app.abort(FAILED.format(reason=reason))
        for path in libraries:
            build_data["force_include"][str(path)] = str(path.relative_to(self._home / "out"))
        build_data["pure_python"] = False
        build_data["infer_tag"] = True

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        """Remove the temporary build directory."""
        if self._wanted(version):
            shutil.rmtree(self._home, ignore_errors=True)


def hot_modules(source: Path) -> list[str]:
    """Return the modules to compile, relative to `source`.

    Modules that define a `msgspec.Struct` are left out: msgspec builds those classes itself, already in C.
    """
    paths = [path for pattern in HOT for path in sorted((source / "balsadb").glob(pattern))]
    return [
        str(path.relative_to(source))
        for path in paths
        if path.name != "__init__.py"
        and path.stem not in COLD.get(path.parent.relative_to(source / "balsadb").as_posix(), "").split()
        and "(msgspec.Struct" not in path.read_text()
    ]


def with_summaries(source: str) -> str:
    """Return a module of commands whose declarations have their handlers' docstrings as `summary`.

    mypyc drops docstrings, and COMMAND DOCS and the shell show these. No line number changes.
    """
    lines = source.encode().split(b"\n")
    for node in ast.parse(source).body:
        if isinstance(node, ast.FunctionDef):
            for call in node.decorator_list:
                if isinstance(call, ast.Call) and ast.unparse(call.func).endswith(".command"):
                    last = call.keywords[-1] if call.keywords else call.args[-1]
                    row, end = (last.end_lineno or 0) - 1, last.end_col_offset
                    summary = f", summary={ast.get_docstring(node)!r}".encode()
                    lines[row] = lines[row][:end] + summary + lines[row][end:]
    return b"\n".join(lines).decode()


def say(text: str) -> None:
    """Report progress. pip shows a build's output only with -v, so it also goes to the terminal."""
    print(f"balsadb: {text}", file=sys.stderr, flush=True)
    if not sys.stderr.isatty():
        with suppress(OSError), open("/dev/tty", "w") as terminal:
            print(f"\r\x1b[K  balsadb: {text}", file=terminal)


def compile_modules(source: Path, home: Path, profile_guided: bool) -> list[Path]:
    """Compile the hot modules in `home`. Return the shared libraries, laid out in `home/out` as in the
    package.
    """
    # Imported here because only a native build has these packages installed.
    from mypyc.build import mypycify
    from setuptools.errors import CompileError, LinkError

    shutil.copytree(source, home / "src", ignore=shutil.ignore_patterns("__pycache__", "*.so"))
    with chdir(home / "src"):
        modules = hot_modules(Path())
        for path in Path("balsadb/kv/commands").rglob("*.py"):
            path.write_text(with_summaries(path.read_text("utf-8")), "utf-8")
        say(f"translating {len(modules)} modules to C; the whole build takes some minutes")
        options = ["--config-file=", "--ignore-missing-imports", "--follow-imports=silent"]
        level = "2" if profile_guided else "1"  # -O2 takes nearly twice as long
        extensions = mypycify(
            [*options, *modules],
            opt_level=level,
            debug_level="0",
            multi_file=True,
            target_dir=str(home / "c"),
        )
        flags: list[str] = []
        if profile_guided:
            # A real compiler problem shows up again in the final build.
            with suppress(CompileError, LinkError):
                _build(extensions, INSTRUMENTED, home)
                say("profiling a cluster on loopback")
                flags = PROFILE_GUIDED if _try_out(home) else []
        _build(extensions, flags, home)
    return [path for path in (home / "out").rglob("*") if path.is_file()]


def _build(extensions: list[Any], flags: list[str], home: Path) -> None:
    """Compile and link on all CPUs. setuptools would compile the files of one extension one by one."""
    from setuptools import Distribution
    from setuptools.command.build_ext import build_ext

    total = sum(os.path.getsize(name) for extension in extensions for name in extension.sources)
    say(f"compiling {total / 1e6:.0f} MB of C")

    def compile_all(one_by_one: Callable[..., list[str]], sources: list[str], **options: Any) -> list[str]:
        objects: list[str] = []
        done = 0
        with ThreadPoolExecutor(os.cpu_count()) as threads:
            compiled = threads.map(lambda name: one_by_one([name], **options), sources)
            for name, made in zip(sources, compiled, strict=True):
                objects += made
                before, done = done, done + os.path.getsize(name)
                if 10 * done // total > 10 * before // total:
                    say(f"compiled {100 * done // total} %")
        return objects

    class Build(build_ext):  # type: ignore[misc]
        def build_extensions(self) -> None:
            self.compiler.compile = partial(compile_all, self.compiler.compile)
            super().build_extensions()

    flagged = deepcopy(extensions)
    for extension in flagged:
        extension.extra_compile_args = [*extension.extra_compile_args, *ROUNDED, *DIRECT, *flags]
        extension.extra_link_args = flags
    command = Build(Distribution({"name": "balsadb", "ext_modules": flagged}))
    command.build_lib, command.build_temp = str(home / "out"), str(home / "o")
    command.force = command.parallel = True
    command.ensure_finalized()
    command.run()


def _try_out(home: Path) -> bool:
    """Run the training workload on the instrumented build, and return whether it produced a profile."""
    trial = home / "trial"
    shutil.copytree(home / "src", trial)
    shutil.copytree(home / "out", trial, dirs_exist_ok=True)
    path = os.pathsep.join([str(trial), *filter(None, [os.environ.get("PYTHONPATH")])])
    try:
        subprocess.run(
            [sys.executable, "-c", TRIAL],
            env=os.environ | {"PYTHONPATH": path},
            stdout=subprocess.DEVNULL,
            check=True,
            timeout=TRIAL_SECONDS_MAX,
        )
    except (OSError, subprocess.SubprocessError) as error:
        say(f"profiling failed, so the build goes on without a profile: {error}")
        return False
    return any((home / "o").rglob("*.gcda"))
