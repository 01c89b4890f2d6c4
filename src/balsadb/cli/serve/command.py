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
    ~/.local/state/balsadb, or /var/lib/balsadb for root. The first line of output shows the address and the
    directory. More nodes can join later; on the same machine they only need --join and their own --data-dir.

    The exit status is 0 after SIGTERM, 2 if the settings are invalid or an address is taken, and 3 if the
    node can't trust its data or its disk. After status 3 it should not be restarted automatically.

    \b
    balsadb serve
    balsadb serve --join 127.0.0.1:7001 --data-dir two
    balsadb serve --id 1 --data-dir /var/lib/balsadb --listen db1:7001 \\
                  --cluster 1=db1:8001,2=db2:8001,3=db3:8001
    balsadb serve --id 4 --data-dir /var/lib/balsadb --listen db4:7001 --peer-listen db4:8001 --join db1:7001
    balsadb serve --config node-1.toml

    A node that other machines can reach needs authentication settings: see docs/security.md.
    """
    from balsadb.cli.serve.run import serve as run

    run(settings, config)


def _flags() -> Iterator[inspect.Parameter]:
    for setting in SETTINGS.values():
        if setting.name == "certs":  # the two flags that stand for several others are shown together
            yield optional("config", ConfigFile)
        yield optional(setting.name, Annotated[setting.kind, option(setting)])


set_parameters(serve, _flags())
