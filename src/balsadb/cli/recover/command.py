"""The command `balsadb recover` and its flags. `run.py` does the work.

`--confirm` and `--force` have no environment variables: they must be typed for each recovery.
"""

from __future__ import annotations

from typing import Annotated

import typer

from balsadb.cli.contact import with_contact
from balsadb.cli.flags import Json, Seconds
from balsadb.client.tools.contact import Contact
from balsadb.util.exit_status import FAILED


@with_contact
def recover(
    contact: Contact,
    directories: Annotated[list[str] | None, typer.Argument(metavar="[DIR]...", show_default=False)] = None,
    confirm: Annotated[
        str | None,
        typer.Option(metavar="WORD", help="Do it: the word that the report ends with, for these very data."),
    ] = None,
    force: Annotated[
        bool,
        typer.Option(
            "--force", help="Do it although the directories hold a majority, or a split may be lost."
        ),
    ] = False,
    timeout: Seconds = 2.0,
    as_json: Json = False,
) -> None:
    """Recover a cluster that has permanently lost the majority of its nodes.

    Name the data directories of the surviving nodes, which must be stopped. Without directories, the servers
    that still answer are examined. The command reports which node has the longest safe log and which writes
    may be lost, and changes nothing.

    With --confirm, that node becomes the only voter. The cluster gets a new id, so all other old nodes are
    refused from then on. New nodes must join with empty directories and new ids.

    \b
    balsadb recover --servers db1:7001,db2:7001,db3:7001
    balsadb recover /var/lib/balsadb
    balsadb recover /var/lib/balsadb /mnt/rescued-disk-of-node-3
    balsadb recover /var/lib/balsadb --confirm node-1-entry-1207-term-7-of-5f3a91bc
    """
    from balsadb.cli.recover import run as commands

    if directories:
        possible = commands.from_directories(directories, contact, confirm, force, timeout, as_json)
    else:
        possible = commands.from_servers(contact, confirm, timeout, as_json)
    if not possible:
        raise typer.Exit(FAILED)
