"""The commands `balsadb upgrade ...` and their flags. `run.py` does the work."""

from __future__ import annotations

from typing import Annotated

import typer

from balsadb.cli.contact import with_contact
from balsadb.cli.flags import Json, Seconds
from balsadb.client.tools.contact import Contact

app = typer.Typer(no_args_is_help=True, rich_markup_mode=None, help="Show or finish an upgrade.")


@app.command()
@with_contact
def status(contact: Contact, timeout: Seconds = 2.0, as_json: Json = False) -> None:
    """Show each node's version, the feature level, and whether the nodes can still go back.

    \b
    balsadb upgrade status
    """
    from balsadb.cli.upgrade.run import show

    show(contact, timeout, as_json)


@app.command()
@with_contact
def finish(
    contact: Contact,
    timeout: Annotated[float, typer.Option(metavar="SECONDS", min=0.1, help="How long to try.")] = 30.0,
    without: Annotated[
        list[str] | None,
        typer.Option(metavar="SHARD", help="Leave out a shard that is lost for good. Can be repeated."),
    ] = None,
) -> None:
    """Raise the feature level in all shards. Afterwards no node can go back to the earlier release.

    All nodes must answer and run the new release. The command can be repeated. See docs/upgrading.md.

    \b
    balsadb upgrade finish
    """
    from balsadb.cli.upgrade.run import finish_upgrade

    finish_upgrade(contact, timeout, without or ())
