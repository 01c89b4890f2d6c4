"""The command `balsadb serve` and its flags. `run.py` does the work."""

from __future__ import annotations

import inspect
from collections.abc import Iterator
from typing import Annotated

import typer

from balsadb.cli.flags import option, optional, set_parameters
from balsadb.settings.serve import SETTINGS

ConfigFile = Annotated[
    str | None,
    typer.Option(
        metavar="FILE.toml",
        envvar="BALSADB_CONFIG",
        help="File with any of these settings, named like the flags. Flags and variables win.",
    ),
]


def serve(config: str | None, **settings: object) -> None:
    """Run one server.

    Without flags, this runs a single-node database at 127.0.0.1:7001, with its data in
    ~/.local/state/balsadb, or /var/lib/balsadb for root. For a cluster, start a node on each machine with its
    own --name and the same --peers. It needs --certs, or --password-file and --peer-secret-file: see
    docs/operations.md.

    \b
    balsadb serve
    balsadb serve --name db1 --peers db1,db2,db3 --data-dir /var/lib/balsadb --certs certs
    balsadb serve --config balsadb.toml
    balsadb serve --config balsadb.toml --shards b,c,d      and a node of each of these shards
    balsadb serve --join 127.0.0.1:7001 --data-dir two      one more node on this machine

    The exit status is 0 after SIGTERM, 2 if the settings are invalid or an address is taken, and 3 if the
    node can't trust its data or its disk. After status 3 it should not be restarted automatically.
    """
    from balsadb.cli.serve.run import serve as run

    run(settings, config)


def _flags() -> Iterator[inspect.Parameter]:
    yield optional("config", ConfigFile)
    for setting in SETTINGS.values():
        yield optional(setting.name, Annotated[setting.kind, option(setting)])


set_parameters(serve, _flags())
