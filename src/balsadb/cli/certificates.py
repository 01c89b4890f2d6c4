"""The subcommands of `balsadb certs` and their flags."""

from __future__ import annotations

import shlex
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from balsadb.errors import UsageError
from balsadb.util.printable import say

if TYPE_CHECKING:
    from balsadb.certs.tree import Tree

app = typer.Typer(no_args_is_help=True, help="Make and renew the certificates of a cluster and its clients.")

DAYS = 825
Root = Annotated[Path, typer.Argument(metavar="DIR", show_default=False)]
Days = Annotated[int, typer.Option(metavar="DAYS", min=1, max=3_650, help="How long they are valid.")]


def _tree(root: Path) -> Tree:
    try:
        from balsadb.certs.tree import Tree
    except ModuleNotFoundError:
        install = f"{shlex.quote(sys.executable)} -m pip install cryptography"
        raise UsageError(f"balsadb certs needs the package cryptography: {install}") from None
    return Tree(root)


def _say_node(directory: Path, node: str) -> None:
    say(f"{directory}: for node {node}" if node.isdecimal() else f"{directory}: for a node")


@app.command()
def init(
    root: Root,
    nodes: Annotated[list[str], typer.Argument(metavar="HOST[,HOST]...", show_default=False)],
    password: Annotated[bool, typer.Option(help="Without one, every client needs a certificate.")] = True,
    any_id: Annotated[
        bool,
        typer.Option(
            "--any-id/--fixed-ids",
            help="Valid for any node id, as --name needs; or only for the ids 1, 2, 3 in this order.",
        ),
    ] = True,
    days: Days = DAYS,
) -> None:
    """Make a CA, a password, and a directory for each node and for a client.

    Give each node all host names and addresses by which clients reach it, with its --name first. Copy each
    directory to its machine, and name it there with --certs.

    \b
    balsadb certs init certs db1 db2 db3
    balsadb certs init certs db1,10.0.0.1 db2,10.0.0.2 db3,10.0.0.3
    """
    tree = _tree(root)
    from balsadb.certs.tree import ANY_ID, AUTHORITY, split_hosts

    names = [split_hosts(node) for node in nodes]
    if len({"client", *(hosts[0] for hosts in names)}) <= len(names):
        raise UsageError("each node needs a first name of its own, other than client")
    tree.create(password)
    for hosts in names:
        _say_node(*tree.add_node(hosts, ANY_ID if any_id else None, days))
    say(f"{tree.add_client('client', days)}: for clients")
    say(f"{root / AUTHORITY}: the keys of the CAs; keep them off the servers")


@app.command()
def add(
    root: Root,
    node: Annotated[str, typer.Argument(metavar="HOST[,HOST]", show_default=False)],
    id: Annotated[
        int | None,
        typer.Option(
            metavar="ID",
            min=1,
            help="Make it valid only for this id.  [default: any id; the next one after init --fixed-ids]",
        ),
    ] = None,
    days: Days = DAYS,
) -> None:
    """Make the directory of a new node.

    \b
    balsadb certs add certs db4
    """
    tree = _tree(root)
    from balsadb.certs.tree import split_hosts

    _say_node(*tree.add_node(split_hosts(node), None if id is None else str(id), days))


@app.command()
def client(
    root: Root, name: Annotated[str, typer.Argument(metavar="NAME", show_default=False)], days: Days = DAYS
) -> None:
    """Make the directory of another client.

    \b
    balsadb certs client certs shop
    """
    tree = _tree(root)
    from balsadb.certs.tree import split_hosts

    say(f"{tree.add_client(split_hosts(name)[0], days)}: for clients")


@app.command()
def renew(
    root: Root,
    names: Annotated[list[str] | None, typer.Argument(metavar="[NAME]...", show_default=False)] = None,
    days: Days = DAYS,
) -> None:
    """Renew the certificates of some nodes and clients, or of all.

    Copy the directories to their machines again. A running node takes the new files without a restart.

    \b
    balsadb certs renew certs
    """
    tree = _tree(root)
    end = tree.cas_end()
    left = (end - datetime.now(UTC) + timedelta(hours=1)).days
    if left < 1:
        raise UsageError(
            f"the CAs in {root} are valid only until {end:%Y-%m-%d}; replace them: docs/rotation.md"
        )
    for directory in tree.renew(names or [], days):
        say(f"{directory}: valid for {min(days, left)} days" + ", when the CA expires" * (left < days))
