"""Lists the interface of whichever `balsadb` is importable, as sorted lines (docs/compatibility.md).

As a program, it prints those that the manual beside that package names:

    python tests/compatibility/surface.py > tests/compatibility/surfaces/VERSION.txt

What can be called has its parameters in parentheses, as Python writes them; `=` says that there is a default.
"""

from __future__ import annotations

import ast
import asyncio
import contextlib
import functools
import importlib
import inspect
import json
import re
import runpy
import sys
import tempfile
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from unittest import mock

import typer
from aiohttp import web
from prometheus_client.parser import text_string_to_metric_families

import balsadb
from balsadb.cli.main import app
from balsadb.kv.commands.table import COMMANDS
from balsadb.server.config import SETTINGS, make_config
from balsadb.testing import LocalCluster

PACKAGE = Path(balsadb.__file__).parent
MODULES = "balsadb", "balsadb.errors", "balsadb.testing", "balsadb.redis", "balsadb.redis.asyncio"
RETURNED = "Batch", "Change"
"""Classes that programs get from a Clerk's methods and never import."""
RECIPES = "Admission", "Barrier", "Election", "Job", "Lock", "RateLimit", "Semaphore", "WorkQueue"
"""The manual names their members, and the methods that return them."""
PLUGINS = {
    "balsadb.django": "Cache",
    "balsadb.django.sessions": "SessionStore",
    "balsadb.redis.celery": "Backend",
    "balsadb.redis.kombu": "Transport",
    "balsadb.redis.rq": "Worker",
}
"""Modules with the class that settings name. Importing them would take other packages."""
BY_NAME = "balsadb.ClerkOptions", "balsadb.ServeConfig"
"""Classes whose fields are given by name, so that their order does not count."""
PROTOCOLS = {f"__{name}__" for name in ("aenter", "aexit", "aiter", "enter", "exit", "iter", "len")}


def lines() -> list[str]:
    """Return the whole list."""
    return sorted({*python(), *command_line(), *settings(), *commands(), *asyncio.run(http())})


def named(lines: list[str], root: Path) -> list[str]:
    """Return the lines whose names are written as code in the manual of a checkout."""
    manual = "\n".join(page.read_text("utf-8") for page in [root / "README.md", *root.glob("docs/*.md")])
    code = " ".join(re.findall(r"(?s)```.*?```|`[^`]+`", manual))
    words = {
        *re.findall(r"\w+", code),
        *re.findall(r"\w+", code.replace("-", "_")),
        *re.findall(r"-[\w-]+", code),
    }
    # The manual says that the Clerk's methods are those of redis-py.
    words |= {name for name in dir(balsadb.Clerk) if name.partition("_")[0].upper().encode() in COMMANDS}
    words |= {*PROTOCOLS, *RETURNED, *RECIPES, *PLUGINS.values(), "N"}
    return [line for line in lines if words.issuperset(_names_in(line))]


def _names_in(line: str) -> list[str]:
    match line.partition("(")[0].split():
        case ["python" | "status" | "variable", name, *_]:
            return re.findall(r"\w+", name)
        case ["cli", "balsadb", "serve" | "proxy", *_]:
            return []
        case ["cli", *words]:
            return [word for word in words if word.startswith(("-", "BALSADB_"))]
    return []  # the manual has all settings, commands, routes and metrics


# -------------------------------------------------------------------------------- Python


def python() -> Iterator[str]:
    for name in MODULES:
        module = importlib.import_module(name)
        own = [key for key, value in vars(module).items() if getattr(value, "__module__", None) == name]
        for key in getattr(module, "__all__", [key for key in own if not key.startswith("_")]):
            yield from _exported(f"{name}.{key}", getattr(module, key))
    for home, module in list(sys.modules.items()):
        for name in RETURNED if home.startswith("balsadb.client") else ():
            if getattr(vars(module).get(name), "__module__", None) == home:
                yield from _members(name, getattr(module, name))
    for module, name in PLUGINS.items():
        path = PACKAGE.parent / module.replace(".", "/")
        file = path / "__init__.py" if path.is_dir() else path.with_suffix(".py")
        if file.exists() and re.search(rf"(?m)^(class|from \S+ import) {name}\b", file.read_text("utf-8")):
            yield f"python {module}.{name}"


def _exported(name: str, value: object) -> Iterator[str]:
    if not inspect.isclass(value):
        yield f"python {name}{_parameters(_source(value)) if callable(value) else ''}"
        return
    yield f"python {name}"
    if issubclass(value, BaseException):
        # Whose `except` catches it. Those between ours and `Exception` are redis-py's own matter.
        caught = {*value.__bases__, *_ours(value)[1:]}
        yield from (f"python {name} is a {base.__module__}.{base.__name__}" for base in caught)
    made_here = any(
        "__init__" in vars(base) or "__new__" in vars(base) for base in map(_source, _ours(value))
    )
    if made_here and name not in BY_NAME:
        yield f"python {name}{_parameters(_source(value))}"
    if value is balsadb.Node:  # its members are for the server's own parts
        yield from (f"python {name}.{key}" for key in PROTOCOLS if hasattr(value, key))
    else:
        yield from _members(name, value)


def _members(name: str, kind: type) -> Iterator[str]:
    """Yield methods and attributes, without those that are inherited from other packages."""
    seen: set[str] = set()
    for base in _ours(kind):
        source = _source(base)
        for key in {*vars(source), *_attributes(base)} - seen:
            seen.add(key)
            value = getattr(source, key, None)
            if key in PROTOCOLS or (not key.startswith("_") and not inspect.isroutine(value)):
                yield f"python {name}.{key}"
            elif not key.startswith("_"):
                bound = inspect.ismethod(value) or isinstance(vars(source).get(key), staticmethod)
                yield f"python {name}.{key}{_parameters(value, skip=0 if bound else 1)}"


def _ours(kind: type) -> list[type]:
    return [base for base in kind.__mro__ if base.__module__.startswith("balsadb")]


def _parameters(function, skip: int = 0) -> str:
    signature = inspect.signature(function)
    plain = [
        one.replace(annotation=one.empty, default=one.empty if one.default is one.empty else ...)
        for one in list(signature.parameters.values())[skip:]
    ]
    return str(inspect.Signature(plain)).replace("=Ellipsis", "=")


def _source(value):
    """Return a class or function as its source defines it: compiled ones don't tell their parameters."""
    module = sys.modules[value.__module__]
    if module.__file__.endswith(".py"):
        return value
    return _interpreted(module.__name__)[value.__name__]


@functools.cache
def _interpreted(module: str) -> dict[str, object]:
    return runpy.run_path(str(_file(module)), run_name=module)


def _file(module: str) -> Path:
    """Return the source of a module, which lies beside the compiled one."""
    path = Path(sys.modules[module].__file__)
    return path.with_name(path.name.partition(".")[0] + ".py")


@functools.cache
def _classes(file: Path) -> dict[str, ast.ClassDef]:
    return {node.name: node for node in ast.parse(file.read_bytes()).body if isinstance(node, ast.ClassDef)}


def _attributes(kind: type) -> Iterator[str]:
    """Yield the fields of a class, and what its methods assign to `self`."""
    definition = _classes(_file(kind.__module__))[kind.__name__]
    yield from (node.target.id for node in definition.body if isinstance(node, ast.AnnAssign))
    for node in ast.walk(definition):
        match node:
            case ast.Attribute(value=ast.Name(id="self"), ctx=ast.Store()):
                yield node.attr


# ------------------------------------------------------- command line, settings, commands


def command_line(command=None, name: str = "balsadb") -> Iterator[str]:
    command = command or typer.main.get_command(app)
    yield f"cli {name}"
    for option in [one for one in command.params if one.param_type_name == "option"]:
        for flag in (*option.opts, *option.secondary_opts):
            yield f"cli {name} {flag} {'is a switch' if option.is_flag else 'takes a value'}"
        if option.envvar is not None:
            yield f"cli {name} {option.opts[-1]} reads {option.envvar}"
            yield f"variable {option.envvar}"
    for word, below in getattr(command, "commands", {}).items():
        yield from command_line(below, f"{name} {word}")


def settings() -> Iterator[str]:
    yield from (f"config {key}" for key in SETTINGS)
    for file in PACKAGE.rglob("*.py"):
        yield from (
            f"variable {name}" for name in re.findall(r'"(BALSADB_[A-Z_]+)"', file.read_text("utf-8"))
        )


def commands() -> Iterator[str]:
    for name, command in COMMANDS.items():
        if b"." not in name or name.startswith((b"JSON.", b"FT.")):  # the others are between servers
            yield f"redis {name.decode()}"
            yield from (f"redis {name.decode()} {below.name.decode()}" for below in command.subcommands)


# ---------------------------------------------------------------------------------- HTTP


async def http() -> list[str]:
    """Run three nodes in this process, and list what their HTTP ports have."""
    async with contextlib.AsyncExitStack() as stack:
        home = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        places = stack.enter_context(contextlib.closing(LocalCluster())).nodes.values()  # for free ports
        members = ",".join(f"{place.id}={place.peer_address}" for place in places)
        spy = mock.patch.object(web.Application, "freeze", autospec=True, side_effect=web.Application.freeze)
        applications = stack.enter_context(spy).call_args_list
        nodes = []
        for place in places:
            given = {"id": place.id, "data_dir": str(home / str(place.id)), "cluster": members}
            given |= {"listen": place.client_address, "http_listen": place.http_address}
            given |= {"election_timeout_ms": 3000}  # some names are a leader's, also on a busy machine
            given |= {"backup_dir": str(home / "backups")}
            nodes.append(await stack.enter_async_context(balsadb.Node(make_config(given))))
        found = [
            f"http {route.method} {route.resource.canonical}"
            for route in applications[0].args[0].router.routes()
            if not re.search(r"[.{]", route.resource.canonical)  # the dashboard's files, and all the rest
        ]
        async with balsadb.Clerk([place.client_address for place in places], timeout=60) as clerk:
            await clerk.put("key", "value")
        while any(node.unready() or not node.status().keys for node in nodes):  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        for place in places:
            found += _names(json.loads(await asyncio.to_thread(_get, place.http_address, "/status")))
            found += _metrics(await asyncio.to_thread(_get, place.http_address, "/metrics"))
    return found


def _get(address: str, path: str) -> str:
    with urllib.request.urlopen(f"http://{address}{path}", timeout=60) as answer:
        return answer.read().decode()


def _names(value: object, path: str = "status ") -> Iterator[str]:
    if isinstance(value, dict):
        for key, inner in value.items():
            name = f"{path}.{'N' if key.isdigit() else key}"
            yield name
            yield from _names(inner, name)
    elif isinstance(value, list):
        for inner in value:
            yield from _names(inner, f"{path}[]")


def _metrics(text: str) -> Iterator[str]:
    yield from (f"metric {name} is a {kind}" for name, kind in re.findall(r"(?m)^# TYPE (\S+) (\S+)", text))
    for family in text_string_to_metric_families(text):
        for sample in family.samples:
            yield from (f"metric {sample.name} has {label}" for label in sample.labels)


if __name__ == "__main__":
    print("\n".join(named(lines(), PACKAGE.parents[1])))
