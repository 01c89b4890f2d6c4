"""The commands `balsadb shard ...` and their flags. The other modules do the work."""

from __future__ import annotations

from typing import Annotated

import typer

from balsadb.cli.contact import with_contact
from balsadb.cli.flags import Json, Seconds
from balsadb.client.tools.contact import Contact

app = typer.Typer(
    no_args_is_help=True, rich_markup_mode=None, help="Give a database servers of its own, or more."
)


@app.command(name="list")
@with_contact
def list_(contact: Contact, timeout: Seconds = 2.0, as_json: Json = False) -> None:
    """Show the shards with their databases and servers, and the nodes that wait for a split.

    \b
    balsadb shard list
    """
    from balsadb.cli.shard.listing import show

    show(contact, timeout, as_json)


Name = Annotated[str, typer.Argument(metavar="NAME", show_default=False)]
Nodes = Annotated[
    int | None,
    typer.Option(metavar="N", min=1, help="How many new nodes to wait for.  [default: as many as vote now]"),
]
DryRun = Annotated[bool, typer.Option("--dry-run", help="Only say what would happen.")]
Force = Annotated[bool, typer.Option("--force", help="Go on although it breaks traffic or clients.")]
Patience = Annotated[
    float, typer.Option(metavar="SECONDS", min=0.1, help="Give up after this long without progress.")
]


@app.command()
@with_contact
def split(
    name: Name,
    databases: Annotated[
        list[int],
        typer.Option("--database", metavar="N", min=1, max=15, help="The database to move. May be repeated."),
    ],
    contact: Contact,
    nodes: Nodes = None,
    dry_run: DryRun = False,
    force: Force = False,
    timeout: Patience = 60.0,
) -> None:
    """Move a database to a new shard while it serves. To undo that, you must stop the cluster.

    First start the shard's nodes with `balsadb serve --join ADDRESS --shard NAME`. The command waits until
    they have copied the data. It can be interrupted and repeated at any time. See
    docs/shards-reference.md.

    \b
    balsadb shard split cache --database 1 --dry-run
    balsadb shard split cache --database 1
    """
    from balsadb.cli.shard.split import Split

    Split(contact, name, databases, nodes, timeout).run(dry_run=dry_run, force=force)


@app.command()
@with_contact
def spread(
    names: Annotated[list[str], typer.Argument(metavar="NAME...", show_default=False)],
    database: Annotated[
        int, typer.Option("--database", metavar="N", min=0, max=15, help="The database to spread.")
    ],
    contact: Contact,
    divide: Annotated[
        bool,
        typer.Option(
            "--divide",
            help="Let our clients and the proxy divide MGET, MSET, DEL and transactions of this database by "
            "slot. They are then not atomic. This can't be undone.",
        ),
    ] = False,
    nodes: Nodes = None,
    dry_run: DryRun = False,
    force: Force = False,
    timeout: Patience = 60.0,
) -> None:
    """Spread a database's hash slots over new shards. To undo that, you must stop the cluster.

    Each new shard takes half of the slots of the largest one, so three names make four equal parts. First
    start their nodes with `balsadb serve --shards NAME,...`. From then on, a command, transaction or script
    in this database must stay in one slot. The command can be interrupted and repeated at any time. See
    docs/shards.md.

    \b
    balsadb shard spread b c d --database 1 --divide --dry-run
    balsadb shard spread b c d --database 1 --divide
    """
    from balsadb.cli.shard.series import Series
    from balsadb.cli.shard.spread import Spread

    names = [name for word in names for name in word.split(",")]  # as `serve --shards` takes them
    spreads = [Spread(contact, name, database, divide, nodes, timeout) for name in names]
    work = spreads[0] if len(spreads) == 1 else Series(contact, database, spreads)
    work.run(dry_run=dry_run, force=force)


@app.command()
@with_contact
def limit(
    database: Annotated[int, typer.Option("--database", metavar="N", min=0, max=15, help="The database.")],
    contact: Contact,
    maxmemory: Annotated[
        str | None,
        typer.Option(metavar="BYTES", help="Its limit over all shards, such as 400mb; 0 for none."),
    ] = None,
    policy: Annotated[
        str | None, typer.Option(metavar="NAME", help="Its eviction policy, such as allkeys-lru.")
    ] = None,
    timeout: Seconds = 5.0,
    as_json: Json = False,
) -> None:
    """Set or show a database's memory limit and eviction policy over all its shards.

    Each shard gets a share in proportion to its slots. The exit status is 0 only if every shard has answered
    and has the new values. See docs/eviction.md.

    \b
    balsadb shard limit --database 1
    balsadb shard limit --database 1 --maxmemory 400mb --policy allkeys-lru
    """
    from balsadb.cli.shard.limit import Limit

    Limit(contact, database, maxmemory, policy, timeout).run(as_json)


@app.command()
@with_contact
def abandon(
    name: Name,
    data_dir: Annotated[
        str,
        typer.Option(
            metavar="DIR",
            show_default=False,
            help="The empty data directory of one of the shard's nodes, or that of a service with --shards.",
        ),
    ],
    contact: Contact,
    backup: Annotated[
        str | None,
        typer.Option("--from", metavar="BACKUP", help="Start with the shard's keys in this backup."),
    ] = None,
    confirm: Annotated[
        str | None, typer.Option(metavar="TOKEN", help="Do it. The report ends with the token.")
    ] = None,
    timeout: Patience = 60.0,
) -> None:
    """Give up a shard whose disks are all lost, and start it again while the others serve.

    Run it on a machine of the shard. Without --confirm it only reports what would be lost. If a disk of the
    shard is left, use `balsadb recover` instead. See docs/shards.md.

    \b
    balsadb shard abandon cache --data-dir /var/lib/balsadb
    balsadb shard abandon jobs --data-dir /var/lib/balsadb --from monday.backup
    """
    from balsadb.cli.shard.abandon import abandon as run

    run(contact, name, data_dir, backup, confirm, timeout)
