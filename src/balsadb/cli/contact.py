"""How a command reaches the servers: their addresses and its credentials.

A command has one parameter `contact`, and `with_contact` expands it into the flags that all such commands
share. A password is never an argument, which every user of the machine could read: it comes from a file or
variable.
"""

from __future__ import annotations

import functools
import inspect
import os
import re
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Annotated, Any, Final

import typer

from balsadb.cli.flags import Servers, talks
from balsadb.client.ask import ask
from balsadb.client.call import Address
from balsadb.client.credentials import Credentials, make_credentials
from balsadb.client.encoding import Word
from balsadb.client.servers import SERVERS_VARIABLE, find_target
from balsadb.client.tls import CA_VARIABLE, from_environment
from balsadb.errors import ClientError, NoServer, OutcomeUnknown, UsageError
from balsadb.util.address import format_address, format_addresses, is_loopback
from balsadb.util.password_file import read_password, read_password_file

PASSWORD_VARIABLE: Final = "BALSADB_PASSWORD"

User = Annotated[
    str | None,
    typer.Option("--user", metavar="NAME", envvar="BALSADB_USER", help="Log in as.  [default: default]"),
]
PasswordFile = Annotated[
    str | None,
    typer.Option(
        "--password-file",
        metavar="FILE",
        envvar="BALSADB_PASSWORD_FILE",
        help=f"File with the password, which {PASSWORD_VARIABLE} may also hold.",
    ),
]


TLS_SECONDS: Final = 2.0
"""How long to find out whether a port speaks TLS."""


class MissingFlags(NoServer):
    """A server closed the connection because TLS flags are missing; the message names them."""


def _missing_flags(address: Address, seconds: float) -> str:
    """Guess which TLS flags a server wants that closed the connection silently; empty if unknown."""
    tls = from_environment()
    if tls is None:
        from balsadb.util.tls import is_spoken_at  # ssl takes a while to import

        with_tls = is_spoken_at(*address, min(seconds, TLS_SECONDS))
        return f"speaks TLS; give --tls-ca FILE, or {CA_VARIABLE}" if with_tls else ""
    if tls.cert is None:
        return "hangs up, as on clients without a certificate; give --tls-cert FILE and --tls-key FILE"
    return ""


def reason(error: BaseException | str) -> str:
    """Extract the reason from "no server answers at ... (reason)", or else strip the address."""
    return re.sub(r"^\S+:\d+ ", "", str(error)).rpartition("(")[2].removesuffix(")")


@dataclass(frozen=True)
class Contact:
    """The server addresses and credentials of a command."""

    servers: str | None = None
    """As given by the flag or variable; None: those of `balsadb demo`."""
    credentials: Credentials | None = None

    @property
    def addresses(self) -> list[Address]:
        """Return where the servers are. Raises UsageError."""
        return find_target(self.servers).addresses

    @property
    def is_default(self) -> bool:
        """True if the default addresses are used, not all of which need to have a server."""
        return self.servers is None and not os.environ.get(SERVERS_VARIABLE)

    def ask(self, address: Address, command: Sequence[Word], seconds: float) -> Any:
        """Ask one server; see `client.ask`. Raises `MissingFlags`, too."""
        began = time.monotonic()
        try:
            return ask(address, command, seconds, self.credentials)
        except OutcomeUnknown:
            if time.monotonic() - began < seconds and (missing := _missing_flags(address, seconds)):
                raise MissingFlags(f"{format_address(*address)} {missing}") from None
            raise

    def no_server(self, errors: Iterable[BaseException]) -> ClientError:
        """Return the exception for the case that every server failed, with one of `errors` each."""
        failures = list(errors)
        if missing := next((error for error in failures if isinstance(error, MissingFlags)), None):
            return missing
        reasons = list(dict.fromkeys(reason(error) for error in failures))
        addresses = self.addresses
        alone = is_loopback(addresses) and reasons == ["connection refused"]
        hint = "; start one: balsadb serve" if alone else ""
        return NoServer(f"no server answers at {format_addresses(addresses)} ({'; '.join(reasons)}){hint}")


def find_credentials(user: str | None, password_file: str | None) -> Credentials | None:
    """Return the credentials, or None without a password. Raises UsageError."""
    password: bytes | None = None
    if password_file is not None:
        password = read_password_file(password_file)
    elif given := os.environ.get(PASSWORD_VARIABLE):
        password = read_password(os.fsencode(given), PASSWORD_VARIABLE)
    if password is None and user is not None:
        raise UsageError(f"--user needs a password; give it with --password-file FILE or {PASSWORD_VARIABLE}")
    return make_credentials(user, password)


def with_contact(command: Callable[..., Any]) -> Callable[..., Any]:
    """Give a command flags in the place of its parameter `contact`."""

    def make(servers: str | None, user: str | None, password_file: str | None) -> Contact:
        credentials = find_credentials(user, password_file)
        if "://" in (servers or os.environ.get(SERVERS_VARIABLE, "")):
            target = find_target(servers)
            credentials = credentials or make_credentials(target.username, target.password)
            if target.tls and from_environment() is None:
                os.environ[CA_VARIABLE] = "system"  # as a Clerk does
        return Contact(servers, credentials)

    flags = {"servers": Servers, "user": User, "password_file": PasswordFile}
    return talks(_replace(command, "contact", make, flags))


def _replace(
    command: Callable[..., Any], name: str, make: Callable[..., Any], flags: dict[str, Any]
) -> Callable[..., Any]:
    """Replace a parameter of a command by flags that it is made of, where Typer looks for them."""
    signature = inspect.signature(command, eval_str=True)

    @functools.wraps(command)
    def run(**given: Any) -> Any:
        given[name] = make(**{flag: given.pop(flag) for flag in flags})
        return command(**given)

    kind = inspect.Parameter.KEYWORD_ONLY
    parameters = []
    for parameter in signature.parameters.values():
        if parameter.name == name:
            parameters += [inspect.Parameter(f, kind, default=None, annotation=flags[f]) for f in flags]
        else:
            parameters.append(parameter.replace(kind=kind))
    new = signature.replace(parameters=parameters)
    run.__signature__ = new  # type: ignore[attr-defined]
    run.__annotations__ = {parameter.name: parameter.annotation for parameter in parameters}
    return run
