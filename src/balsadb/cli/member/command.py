"""The commands `balsadb member ...` and `balsadb transfer` and their flags. `run.py` does the work."""

from __future__ import annotations

from typing import Annotated

import typer

from balsadb.cli.contact import with_contact
from balsadb.cli.flags import Json, Seconds
from balsadb.client.tools.contact import Contact

app = typer.Typer(no_args_is_help=True, rich_markup_mode=None, help="See and change who the servers are.")

Node = Annotated[int, typer.Argument(metavar="ID", show_default=False)]
NewNodes = Annotated[list[str], typer.Argument(metavar="ID=PEER-ADDRESS,CLIENT-ADDRESS", show_default=False)]


@app.command(name="list")
@with_contact
def list_(contact: Contact, timeout: Seconds = 5.0, as_json: Json = False) -> None:
    """Show the members, as the leader sees them.

    \b
    balsadb member list
    """
    from balsadb.cli.member import run

    run.show(contact, timeout, as_json)


@app.command()
@with_contact
def add(nodes: NewNodes, contact: Contact, timeout: Seconds = 120.0, as_json: Json = False) -> None:
    """Add new nodes as voters, and wait until they can vote.

    A node with --name needs no such command: it joins when it starts. With fixed ids, start each new node
    with `balsadb serve --join`, before or after this command. It is a learner until it has caught up, and
    also asks to be added by itself.

    \b
    balsadb member add 4=db4:8001,db4:7001
    """
    from balsadb.cli.member import run

    run.add(contact, timeout, as_json, nodes)


@app.command()
@with_contact
def remove(
    nodes: Annotated[list[int], typer.Argument(metavar="ID", show_default=False)],
    contact: Contact,
    timeout: Seconds = 120.0,
    as_json: Json = False,
) -> None:
    """Remove nodes permanently, dead or alive, and wait until it is done. Their ids can't be reused.

    The removal is refused if the live voters that remain would not form a quorum. Once a node is removed,
    stop its process.

    \b
    balsadb member remove 3
    """
    from balsadb.cli.member import run

    run.remove(contact, timeout, as_json, nodes)


@app.command()
@with_contact
def keep(
    names: Annotated[list[str], typer.Argument(metavar="NAME", show_default=False)],
    contact: Contact,
    timeout: Seconds = 120.0,
    as_json: Json = False,
) -> None:
    """Remove all members except those with these names, and wait until it is done.

    A member's name is the host of its peer address. Use this to shrink a cluster before you stop nodes.

    \b
    balsadb member keep db1 db2 db3
    """
    from balsadb.cli.member import run

    run.keep(contact, timeout, as_json, names)


@app.command()
@with_contact
def replace(
    old: Node,
    new: Annotated[str, typer.Argument(metavar="ID=PEER-ADDRESS,CLIENT-ADDRESS", show_default=False)],
    contact: Contact,
    timeout: Seconds = 120.0,
    as_json: Json = False,
) -> None:
    """Replace a node, dead or alive, with a new one in one membership change, and wait until it is done.

    Use this when a node with a fixed id has lost its log or its data directory. Before or after this command,
    start the new node with `balsadb serve --join`, on an empty directory and with a new id. A node with
    --name replaces itself when it starts on an empty directory.

    \b
    balsadb member replace 3 4=db4:8001,db4:7001
    """
    from balsadb.cli.member import run

    run.replace(contact, timeout, as_json, old, new)


@with_contact
def transfer(
    contact: Contact,
    node: Annotated[int | None, typer.Argument(metavar="[ID]", show_default=False)] = None,
    timeout: Seconds = 10.0,
    as_json: Json = False,
) -> None:
    """Transfer leadership to a node, or to the most up-to-date one, and print who leads.

    With shards, the balancing of leaders leaves a node that you name in place until the next election.
    The machine of the former leader is given no leaders for ten minutes, or until that node restarts.

    \b
    balsadb transfer
    balsadb transfer 2
    """
    from balsadb.cli.member import run

    run.transfer(contact, timeout, as_json, node)
