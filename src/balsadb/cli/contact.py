"""How a CLI command reaches the servers: their addresses and its credentials.

A command has one parameter `contact`, which `with_contact` expands into `--servers`, `--user` and related
flags. The password comes from a file or an environment variable, because every user of the machine can read
command-line arguments.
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

from balsadb.cli.flags import Servers, optional, set_parameters, talks
from balsadb.client.config.credentials import Credentials, make_credentials
from balsadb.client.config.servers import SERVERS_VARIABLE, find_target
from balsadb.client.config.tls import CA_VARIABLE, from_environment
from balsadb.client.core.call import Address
from balsadb.client.protocol.encoding import Word
from balsadb.client.tools.ask import ask
from balsadb.errors import ClientError, NoServer, OutcomeUnknown, UsageError
from balsadb.util.address import format_address, format_addresses, is_loopback
from balsadb.util.certs_directory import CERTS_VARIABLE, find_files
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


def find_credentials(user: str | None, password_file: str | None) -> Credentials | None:
    """Return the credentials, or None without a password. Raises UsageError."""
    password: bytes | None = None
    if password_file is not None:
        password = read_password_file(password_file)
    elif given := os.environ.get(PASSWORD_VARIABLE):
        password = read_password(os.fsencode(given), PASSWORD_VARIABLE)
    elif user is None and (directory := os.environ.get(CERTS_VARIABLE)):
        file = find_files(directory).get("password_file")
        password = None if file is None else read_password_file(file)
    if password is None and user is not None:
        raise UsageError(f"--user needs a password; give it with --password-file FILE or {PASSWORD_VARIABLE}")
    return make_credentials(user, password)


def with_contact(command: Callable[..., Any]) -> Callable[..., Any]:
    """Replace a command's parameter `contact` with the flags for servers, credentials and TLS."""

    def make(servers: str | None, user: str | None, password_file: str | None) -> Contact:
        credentials = find_credentials(user, password_file)
        if "://" in (servers or os.environ.get(SERVERS_VARIABLE, "")):
            target = find_target(servers)
            credentials = credentials or make_credentials(target.username, target.password)
            if target.tls and from_environment() is None:
                os.environ[CA_VARIABLE] = "system"  # like a Clerk, trust the system's CAs for a TLS URL
        return Contact(servers, credentials)

    flags = {"servers": Servers, "user": User, "password_file": PasswordFile}
    return talks(_replace(command, "contact", make, flags))


def _replace(
    command: Callable[..., Any], name: str, make: Callable[..., Any], flags: dict[str, Any]
) -> Callable[..., Any]:
    """Replace parameter `name` with `flags` in the signature that Typer reads; `make` builds its value."""
    signature = inspect.signature(command, eval_str=True)

    @functools.wraps(command)
    def run(**given: Any) -> Any:
        given[name] = make(**{flag: given.pop(flag) for flag in flags})
        return command(**given)

    parameters = []
    for parameter in signature.parameters.values():
        if parameter.name == name:
            parameters += [optional(flag, annotation) for flag, annotation in flags.items()]
        else:
            parameters.append(parameter.replace(kind=inspect.Parameter.KEYWORD_ONLY))
    set_parameters(run, parameters)
    return run
