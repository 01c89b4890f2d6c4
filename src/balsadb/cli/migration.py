"""The commands `balsadb import` and `balsadb export`. `balsadb.migration` does the work."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Annotated

import typer

from balsadb.cli.contact import with_contact
from balsadb.cli.flags import HttpPorts, Seconds, Without
from balsadb.cli.signals import stopped_like_ctrl_c
from balsadb.client.config.resolution import find_target
from balsadb.client.tools.contact import Contact
from balsadb.errors import UsageError
from balsadb.util.exit_status import FAILED
from balsadb.util.printable import say


@with_contact
def import_(
    source: Annotated[str, typer.Argument(metavar="URL|FILE", show_default=False)],
    contact: Contact,
    follow: Annotated[bool, typer.Option("--follow", help="Copy what changes, until Ctrl-C.")] = False,
    resume: Annotated[
        bool,
        typer.Option("--continue", help="Make databases that have keys the same as those of the source."),
    ] = False,
    from_db: Annotated[
        int | None,
        typer.Option(metavar="N", min=0, help="Only this database.  [default: that of the URL, or all]"),
    ] = None,
    to_db: Annotated[
        int | None,
        typer.Option(
            metavar="N",
            min=0,
            max=15,
            help="Where it goes.  [default: that of the servers' URL, or the same number]",
        ),
    ] = None,
    source_user: Annotated[
        str | None,
        typer.Option(metavar="NAME", envvar="BALSADB_SOURCE_USER", help="Log in to the source as."),
    ] = None,
    source_password_file: Annotated[
        str | None,
        typer.Option(
            metavar="FILE",
            envvar="BALSADB_SOURCE_PASSWORD_FILE",
            help="File with the source's password, which BALSADB_SOURCE_PASSWORD may also hold.",
        ),
    ] = None,
    source_tls_ca: Annotated[
        str | None,
        typer.Option(
            metavar="FILE", envvar="BALSADB_SOURCE_TLS_CA", help="The CAs of the source's certificate."
        ),
    ] = None,
    source_tls_cert: Annotated[
        str | None,
        typer.Option(
            metavar="FILE", envvar="BALSADB_SOURCE_TLS_CERT", help="The certificate that the source asks for."
        ),
    ] = None,
    source_tls_key: Annotated[
        str | None, typer.Option(metavar="FILE", envvar="BALSADB_SOURCE_TLS_KEY", help="Its private key.")
    ] = None,
    timeout: Seconds = 60.0,
) -> None:
    """Copy all data from a running Redis or Valkey, which may stay in use, or from its RDB or AOF files.

    The exit status is 0 only if everything was copied. A running source is compared with this cluster at the
    end, and its clients must not write during that comparison.

    \b
    balsadb import redis://old:6379
    balsadb import redis://:password@old:6379 --follow
    balsadb import rediss://old:6380/5 --to-db 0 --source-tls-ca ca.pem
    balsadb import dump.rdb
    balsadb import /var/lib/redis/appendonlydir
    ssh old cat dump.rdb.gz | balsadb import -
    """
    from balsadb.migration import files
    from balsadb.migration.live import importing
    from balsadb.migration.live.login import Flags, Login
    from balsadb.migration.live.source import Source
    from balsadb.migration.selection import Selection
    from balsadb.migration.target import Target

    is_file = _is_file(source)
    if is_file and follow:
        say("--follow needs a running source; this file is read once.", error=True)
    selection = Selection(*_databases(None if is_file else source, contact, from_db, to_db))
    with stopped_like_ctrl_c():
        if is_file:
            is_complete = files.import_file(source, contact, timeout, resume, selection)
        else:
            flags = Flags(source_user, source_password_file, source_tls_ca, source_tls_cert, source_tls_key)
            running = Source(Login.of(source, flags), timeout)
            is_complete = importing.import_(running, Target(contact, timeout), selection, resume, follow)
    if not is_complete:
        raise typer.Exit(FAILED)


@with_contact
def export(
    file: Annotated[str, typer.Argument(metavar="FILE", show_default=False)],
    contact: Contact,
    server: Annotated[
        str | None,
        typer.Option(
            "--for",
            metavar="SERVER",
            help="The server that is to load the file, such as redis-6.2, redis-8.8 or valkey-9.1.",
        ),
    ] = None,
    source: HttpPorts = None,
    without: Without = None,
    timeout: Seconds = 60.0,
) -> None:
    """Write all keys and functions to an RDB file that Redis or Valkey can load.

    The file has the data of one moment. It is made from a snapshot, which is fetched as for a backup.

    \b
    balsadb export dump.rdb
    balsadb export dump.rdb --for valkey-9.1
    """
    from balsadb.cli.backup.source import Sources
    from balsadb.migration.files import export as run

    with stopped_like_ctrl_c():
        is_whole = run(file, Sources(source, contact, timeout, without or ()).state, server)
    if not is_whole:
        raise typer.Exit(FAILED)


def _is_file(source: str) -> bool:
    has_file_name = source == "-" or source.endswith(
        (".rdb", ".aof", ".manifest", ".gz", ".zst", "appendonlydir")
    )
    is_path = ":" not in source and (os.sep in source or has_file_name)
    is_present = os.path.exists(source) and (
        not os.path.isdir(source) or any(Path(source).glob("*.manifest*"))
    )
    return "://" not in source and (is_path or is_present)


def _databases(
    url: str | None, contact: Contact, only: int | None, into: int | None
) -> tuple[int | None, int | None]:
    """Return the selected source database and its target database; None where not specified."""
    if url is not None and (named := find_target(url, "the source")).names_database:
        if only not in (None, named.database):
            raise UsageError(f"the URL names database {named.database}, and --from-db {only}")
        only = named.database
    if only is None and into is not None:
        raise UsageError("--to-db takes one database of the source; name it in the URL or with --from-db")
    if only is not None and into is None and (servers := find_target(contact.servers)).names_database:
        into = servers.database
    return only, into
