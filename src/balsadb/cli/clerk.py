"""Creates the Clerk of a CLI command from the command's flags."""

from __future__ import annotations

from typing import TypeVar

from balsadb.cli.contact import Contact
from balsadb.client.blocking import BlockingClerk
from balsadb.client.core.call import ClerkOptions

Kind = TypeVar("Kind", bound=BlockingClerk[bytes])


def make_clerk(
    kind: type[Kind],
    contact: Contact,
    seconds: float,
    database: int | None = None,
    options: ClerkOptions | None = None,
) -> Kind:
    """Return a Clerk of class `kind` for the servers and credentials in `contact`."""
    who = contact.credentials
    return kind(
        contact.servers,
        timeout=seconds,
        options=options,
        username=None if who is None else who.username,
        password=None if who is None else who.password,
        db=database,
    )
