"""How an operator tool reaches the servers, and what it advises when it can't."""

from __future__ import annotations

import os
import re
import time
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from balsadb.client.config.credentials import Credentials
from balsadb.client.config.resolution import find_target
from balsadb.client.config.servers import SERVERS_VARIABLE
from balsadb.client.config.tls import CA_VARIABLE, from_environment
from balsadb.client.core.call import Address, ClerkOptions
from balsadb.client.protocol.encoding import Word
from balsadb.client.tools.ask import ask
from balsadb.errors import ClientError, NoServer, OutcomeUnknown
from balsadb.util.address import format_address, format_addresses, is_loopback

if TYPE_CHECKING:
    from balsadb.client.blocking import BlockingClerk


TLS_SECONDS: Final = 2.0
"""Timeout for probing whether a port uses TLS."""


class MissingFlags(NoServer):
    """A server closed the connection because TLS flags are missing; the message names them."""


def _missing_flags(address: Address, seconds: float) -> str:
    """Guess which TLS flags are missing after a server closed the connection silently; "" if unknown."""
    tls = from_environment()
    if tls is None:
        from balsadb.util.tls import is_spoken_at  # ssl takes a while to import

        with_tls = is_spoken_at(*address, min(seconds, TLS_SECONDS))
        return f"speaks TLS; give --tls-ca FILE, or {CA_VARIABLE}" if with_tls else ""
    if tls.cert is None:
        return "hangs up, as on clients without a certificate; give --tls-cert FILE and --tls-key FILE"
    return ""


def reason(error: BaseException | str) -> str:
    """Shorten an error message to its reason, such as "connection refused", without the server address."""
    return re.sub(r"^\S+:\d+ ", "", str(error)).rpartition("(")[2].removesuffix(")")


@dataclass(frozen=True)
class Contact:
    """The server addresses and credentials of a CLI command."""

    servers: str | None = None
    """The value of `--servers` or BALSADB_SERVERS; None means the addresses of `balsadb demo`."""
    credentials: Credentials | None = None

    @property
    def addresses(self) -> list[Address]:
        """Return the servers' addresses. Raises UsageError."""
        return find_target(self.servers).addresses

    @property
    def is_default(self) -> bool:
        """True if neither `--servers` nor BALSADB_SERVERS is set, so that the addresses are only guesses."""
        return self.servers is None and not os.environ.get(SERVERS_VARIABLE)

    def ask(self, address: Address, command: Sequence[Word], seconds: float) -> Any:
        """Query one server, as `ask` does. Raises `MissingFlags` if TLS flags are needed."""
        began = time.monotonic()
        try:
            return ask(address, command, seconds, self.credentials)
        except OutcomeUnknown:
            if time.monotonic() - began < seconds and (missing := _missing_flags(address, seconds)):
                raise MissingFlags(f"{format_address(*address)} {missing}") from None
            raise

    def no_server(self, errors: Iterable[BaseException]) -> ClientError:
        """Return the exception to raise when all servers failed; `errors` has one error per server."""
        failures = list(errors)
        if missing := next((error for error in failures if isinstance(error, MissingFlags)), None):
            return missing
        reasons = list(dict.fromkeys(reason(error) for error in failures))
        addresses = self.addresses
        alone = is_loopback(addresses) and reasons == ["connection refused"]
        hint = "; start one: balsadb serve" if alone else ""
        return NoServer(f"no server answers at {format_addresses(addresses)} ({'; '.join(reasons)}){hint}")


def make_clerk[Kind: "BlockingClerk[bytes]"](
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
