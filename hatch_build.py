"""Compiles the hot modules when a wheel is built with BALSADB_NATIVE=1.

    BALSADB_NATIVE=1 pip install .

mypyc turns modules with types into C; the same sources run without it, only slower. So a plain `pip install`
needs no compiler, and a checkout is never compiled: there the sources that one edits are what runs.
docs/architecture/native.md says what these modules must keep to.

It is compiled twice. In between a cluster of it serves for some seconds, and says which ways through the code
are taken: those stand together then, and a processor that has three nodes to run finds them at hand.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

HOT = (
    "raft/*.py",
    "kv/*.py",
    "kv/commands/*.py",
    "kv/lua/arrays.py",
    "kv/lua/commands.py",
    "kv/lua/execution.py",
    "kv/lua/functions.py",
    "kv/lua/host.py",
    "kv/lua/loops.py",
    "kv/lua/numbers.py",
    "kv/lua/replies.py",
    "kv/lua/run.py",
    "kv/lua/script.py",
    "kv/lua/shortcuts.py",
    "kv/rdb/*.py",
    "replica/*.py",
    "replica/batching/*.py",
    "resp/*.py",
    "client/call.py",
    "client/core.py",
    "client/call_queue.py",
    "client/operations.py",
    "client/server_selector.py",
    "client/session.py",
    "client/verdicts.py",
    "client/encoding.py",
    "doubles.py",
    "messagepack.py",
    "pieces.py",
    "wire/frame.py",
    "storage/checkpoint_batch.py",
    "storage/index.py",
    "storage/os_file.py",
    "storage/records.py",
    "storage/wal.py",
    "server/observability/change_reporter.py",
    "server/runtime/clock.py",
    "server/clients/commands/client_state.py",
    "server/clients/authentication.py",
    "server/clients/connection.py",
    "server/runtime/checkpoints.py",
    "server/runtime/disk.py",
    "server/runtime/driver.py",
    *(["server/runtime/native_disk.py"] if sys.platform == "linux" else []),
    "server/runtime/prefetch.py",
    "server/clients/guards.py",
    "server/observability/introspection.py",
    "server/clients/command_group.py",
    "server/clients/dispatcher.py",
    "server/clients/transaction.py",
    "server/observability/leadership.py",
    "server/clients/client.py",
    "server/clients/registry.py",
    "server/clients/replies.py",
    "server/clients/buffers.py",
    "server/clients/scheduler.py",
    "server/clients/sweeper.py",
    "server/peers/connections.py",
    "server/observability/telemetry.py",
    "server/clients/weight.py",
    "server/clients/waiting_input.py",
    "server/clients/monitors.py",
    "server/clients/pause.py",
    "server/clients/slow_log.py",
    "server/clients/tracking.py",
    "server/clients/uses.py",
    "server/observability/latency.py",
    "sim/checkers/*.py",
    "sim/log_disk.py",
    "sim/loop.py",
    "sim/network.py",
    "sim/scheduler.py",
    "sim/server.py",
    "sim/watched.py",
    "sim/world.py",
)
"""What every command, every log entry or every simulated event passes through, below src/balsadb."""
LEFT_OUT = ("__init__.py", "floats.py")
"""The compiler breaks down over the constants of `floats.py`, which is rarely used."""
BY_HAND = ("server/runtime/sync_loop.c",) if sys.platform == "linux" else ()
"""Modules that are written in C: the compiler's own code never lets go of Python's lock."""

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
run("sim --seed 1 --runs 4")
"""
"""What the package does between the two times, so that the compiler sees what it is for. Code that does not
run here is made small instead of fast."""
TRIAL_SECONDS_MAX = 120
ROUNDED = ["-ffp-contract=off"]
"""A product and a sum in one instruction round once, and replicas on other processors twice (rule S4)."""
DIRECT = ["-fvisibility=hidden"]
"""Compiled functions call each other directly, and not through the dynamic linker's tables."""
WATCHED = ["-fprofile-generate", "-fprofile-update=atomic"]
INSTRUCTED = ["-fprofile-use", "-fprofile-correction", "-Wno-missing-profile", "-Wno-coverage-mismatch"]

FAILED = """
BalsaDB was not compiled: {reason}
It takes a C compiler and Python's headers (Debian: apt install gcc python3-dev). Without BALSADB_NATIVE=1 the
same package is built without them; it is only slower."""


class NativeBuildHook(BuildHookInterface[Any]):
    """Puts compiled modules beside their sources into a wheel."""

    PLUGIN_NAME = "custom"

    def _wanted(self, version: str = "standard") -> bool:
        return (
            self.target_name == "wheel" and version == "standard" and os.environ.get("BALSADB_NATIVE") == "1"
        )

    def dependencies(self) -> list[str]:
        """Return what has to be there to compile, and to run what was compiled."""
        return ["mypy>=1.20", "setuptools>=65", *self.metadata.core.dependencies] if self._wanted() else []

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Compile, and name the results to the builder. Any failure of the compiler ends the build."""
        if not self._wanted(version):
            return
        self._home = Path(tempfile.mkdtemp(prefix="balsadb-native-"))
        try:
            libraries = compile_modules(Path(self.root) / "src", self._home)
        except (Exception, SystemExit) as error:  # mypyc has printed why, and leaves by SystemExit
            shutil.rmtree(self._home, ignore_errors=True)
            reason = "see above" if isinstance(error, SystemExit) else f"{type(error).__name__}: {error}"
            self.app.abort(FAILED.format(reason=reason))
        for path in libraries:
            build_data["force_include"][str(path)] = str(path.relative_to(self._home / "out"))
        build_data["pure_python"] = False
        build_data["infer_tag"] = True

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        """Remove what the compiler has left."""
        if self._wanted(version):
            shutil.rmtree(self._home, ignore_errors=True)


def hot_modules(source: Path) -> list[str]:
    """Return the modules to compile, relative to `source`.

    Without those that define a `msgspec.Struct`: that makes its classes itself, in C already.
    """
    paths = [path for pattern in HOT for path in sorted((source / "balsadb").glob(pattern))]
    return [
        str(path.relative_to(source))
        for path in paths
        if path.name not in LEFT_OUT and "(msgspec.Struct" not in path.read_text()
    ]


def compile_modules(source: Path, home: Path) -> list[Path]:
    """Compile the hot modules in `home`; return the libraries, which lie in `home/out` as in the package."""
    # Here and not above: only a native build has them.
    from mypyc.build import mypycify
    from setuptools import Distribution, Extension
    from setuptools.command.build_ext import build_ext
    from setuptools.errors import CompileError, LinkError

    shutil.copytree(source, home / "src", ignore=shutil.ignore_patterns("__pycache__", "*.so"))
    before = Path.cwd()
    os.chdir(home / "src")
    try:
        options = ["--config-file=", "--ignore-missing-imports", "--follow-imports=silent"]
        extensions = mypycify(
            [*options, *hot_modules(Path())],
            opt_level="2",
            debug_level="0",
            multi_file=True,
            target_dir=str(home / "c"),
        )
        for path in [path for pattern in BY_HAND for path in Path().glob(f"balsadb/{pattern}")]:
            extensions.append(Extension(".".join(path.with_suffix("").parts), [str(path)]))
        _mend_slices(home / "c/bytes_ops.c")
        builder = _ParallelBuild.of(build_ext)

        def build(flags: list[str]) -> None:
            for extension in extensions:
                extension.extra_compile_args = [*plain[extension.name], *ROUNDED, *DIRECT, *flags]
                extension.extra_link_args = flags
            command = builder(Distribution({"name": "balsadb", "ext_modules": extensions}))
            command.build_lib, command.build_temp, command.force = str(home / "out"), str(home / "o"), True
            command.ensure_finalized()
            command.run()

        plain = {extension.name: extension.extra_compile_args for extension in extensions}
        try:
            build(WATCHED)
            learned = _try_out(home)
        except (CompileError, LinkError):
            learned = False  # this compiler can't watch; or it can't compile, and says so once more
        build(INSTRUCTED if learned else [])
    finally:
        os.chdir(before)
    return [path for path in (home / "out").rglob("*") if path.is_file()]


def _try_out(home: Path) -> bool:
    """Let what was compiled serve for a while; tell whether that has left something to learn from."""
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
        print(f"The compiled package could not be tried out, so it will be a little slower: {error}")
        return False
    return any((home / "o").rglob("*.gcda"))


def _mend_slices(runtime: Path) -> None:
    """Let `b"abc"[2:1]` be empty, as in Python. The runtime of mypyc raises SystemError there."""
    wrong, right = "endn = Clamp(endn, 0, len);", "endn = Clamp(endn, startn, len);"
    text = runtime.read_text()
    if text.count(wrong) != 1:
        raise RuntimeError("this mypyc slices bytes in a way that is not known here; mypy 2.4.1 will do")
    runtime.write_text(text.replace(wrong, right))


class _ParallelBuild:
    """setuptools compiles the files of one extension one by one, and here nearly all are of one."""

    @staticmethod
    def of(build_ext: Any) -> Any:
        class Build(build_ext):  # type: ignore[misc]
            def build_extension(self, extension: Any) -> None:
                compiler = self.compiler
                one_by_one = type(compiler).compile

                def compile_all(sources: list[str], **options: Any) -> list[str]:
                    with ThreadPoolExecutor(os.cpu_count()) as threads:
                        found = threads.map(lambda name: one_by_one(compiler, [name], **options), sources)
                        return [name for names in found for name in names]

                compiler.compile = compile_all
                super().build_extension(extension)

        return Build
