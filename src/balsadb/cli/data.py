"""get, put, append, del: one call each.

Keys and values are the raw bytes of the command-line arguments, regardless of the locale.
"""

from __future__ import annotations

import os
from collections.abc import Callable

from balsadb.cli.output import say_value
from balsadb.cli.shard.choice import owner_of
from balsadb.cli.survey import explain
from balsadb.client.blocking import BlockingClerk
from balsadb.client.config.resolution import find_target
from balsadb.client.core.call import ClerkOptions
from balsadb.client.tools.contact import Contact, make_clerk
from balsadb.errors import NotApplied, OutcomeUnknown

# For a single call, skip discovering the members and the leader, and fail at once if no server listens.
ONE_CALL = ClerkOptions(prefer_leader=False, discover=False, fail_fast=True)


def get(contact: Contact, seconds: float, database: int | None, key: str) -> bool:
    """Print a key's value, and return whether the key exists."""
    value = _once(contact, seconds, database, lambda clerk: clerk.get(os.fsencode(key)))
    if value is None:
        return False
    say_value(value)
    return True


def put(contact: Contact, seconds: float, database: int | None, key: str, value: str) -> None:
    """Set a key to a value."""
    _once(contact, seconds, database, lambda clerk: clerk.put(os.fsencode(key), os.fsencode(value)))
    print("OK")


def append(contact: Contact, seconds: float, database: int | None, key: str, value: str) -> None:
    """Append to a value and print its new length."""
    print(_once(contact, seconds, database, lambda clerk: clerk.append(os.fsencode(key), os.fsencode(value))))


def delete(contact: Contact, seconds: float, database: int | None, keys: list[str]) -> None:
    """Delete keys and print how many there were."""
    print(_once(contact, seconds, database, lambda clerk: clerk.delete(*map(os.fsencode, keys))))


def _once[T](
    contact: Contact, seconds: float, database: int | None, operation: Callable[[BlockingClerk], T]
) -> T:
    def call(servers: Contact) -> T:
        with make_clerk(BlockingClerk, servers, seconds, number, options=ONE_CALL) as clerk:
            return operation(clerk)

    number = find_target(contact.servers).database if database is None else database
    try:
        try:
            return call(contact)
        except NotApplied as error:
            # A Clerk that discovers no servers can't follow its database to another shard.
            if "ELSEWHERE" not in str(error):
                raise
            contact = owner_of(contact, number)
            return call(contact)
    except (NotApplied, OutcomeUnknown) as error:
        raise explain(error, contact) from None
