"""Fetches the snapshot for `balsadb backup` from the HTTP port of the first server that provides one."""

from __future__ import annotations

import base64
import os
import shutil
from http.client import HTTPConnection, HTTPException, HTTPSConnection, RemoteDisconnected
from typing import Final

from balsadb.cli.diagnosis import Answer
from balsadb.cli.survey import answers_of
from balsadb.client.config.credentials import Credentials
from balsadb.client.config.servers import describe_failure
from balsadb.client.config.tls import client_context
from balsadb.client.core.call import Address
from balsadb.client.tools.contact import TLS_SECONDS, Contact
from balsadb.errors import (
    AuthenticationError,
    BalsaError,
    CommandError,
    DataError,
    NoServer,
    ProtocolError,
    StorageError,
    UsageError,
)
from balsadb.storage.io.files import OsFiles
from balsadb.storage.state.transfer import Incoming
from balsadb.util.address import format_address, is_loopback, parse_address, parse_addresses
from balsadb.util.tls import is_spoken_at
from balsadb.wire.frame import FrameDecoder
from balsadb.wire.transfer import Chunk, Offer

DEFAULT_FROM: Final = "127.0.0.1:9001-9003"
"""The HTTP ports of `balsadb demo`."""
READ_BYTES: Final = 256 * 1024
REASON_BYTES_MAX: Final = 500
_NAME_THEM: Final = "if there is one, name it: --from HOST:9001"


class _Refused(BalsaError):
    """A server answered, but refused to provide a backup."""


def find_http_ports(contact: Contact, seconds: float) -> list[Address]:
    """Ask the servers for their HTTP addresses. Followers come first, to keep the load off the leader."""
    try:
        answers = answers_of(contact, seconds)
    except AuthenticationError:
        raise
    except CommandError as error:
        raise CommandError(f"{error}; {_NAME_THEM}") from None
    _check_one_cluster(answers)
    found: list[Address] = []
    known = [(parse_address(answer.address)[0], answer.facts) for answer in answers if answer.facts]
    for reached, facts in sorted(known, key=lambda pair: pair[1]["role"] == "leader"):
        if listening := facts.get("http_address"):
            host, port = parse_address(listening)
            if is_loopback([(host, port)]) and not is_loopback([(reached, port)]):
                continue
            # Prefer the host name that we connected to, which the server's TLS certificate covers.
            found.append((reached, port))
            if host not in ("0.0.0.0", "::"):
                found.append((host, port))
    if found:
        return list(dict.fromkeys(found))
    if contact.is_default:
        return parse_addresses(DEFAULT_FROM)
    raise NoServer(
        "no server says that it has an HTTP port which can be reached from here; "
        f"start one with --http-listen HOST:9001, or {_NAME_THEM}"
    )


def _check_one_cluster(answers: list[Answer]) -> None:
    """Raise UsageError if the servers report different cluster ids.

    A node that lost its data may be running as a new, empty cluster, and must not be backed up.
    """
    clusters = {one.facts.get("cluster_id"): one.address for one in answers if one.facts}
    named = [f"{address} to {cluster[:8]}" for cluster, address in clusters.items() if cluster]
    if len(named) > 1:
        raise UsageError(
            f"the servers belong to different clusters ({', '.join(named)}); "
            "name an HTTP port of the right one: --from HOST:9001"
        )


def fetch_state(
    addresses: list[Address], work: str, credentials: Credentials | None, seconds: float
) -> tuple[str, str]:
    """Receive a snapshot into `work`; return the server that sent it, and the snapshot's directory."""
    failures: dict[str, str] = {}
    answered = False
    for host, port in addresses:
        address = format_address(host, port)
        shutil.rmtree(f"{work}/incoming", ignore_errors=True)
        try:
            _fetch(host, port, work, _headers(credentials), seconds)
            return address, f"{work}/incoming/files"
        except (_Refused, ProtocolError) as error:
            answered = True
            failures[address] = str(error)
        except DataError:
            answered = True
            failures[address] = "what it sent fails its checksum"
        except RemoteDisconnected:
            answered = True
            failures[address] = (
                "speaks TLS; give --tls-ca FILE"
                if client_context() is None and is_spoken_at(host, port, TLS_SECONDS)
                else "closed the connection without an answer; is this its HTTP port?"
            )
        except OSError as error:
            if error.filename is not None:
                # The error comes from a local file, so trying another server would not help.
                raise
            failures[address] = describe_failure(error)
        except HTTPException as error:
            answered = True
            failures[address] = f"the answer broke off ({type(error).__name__})"
    reasons = "; ".join(f"{address}: {reason}" for address, reason in failures.items())
    if answered:
        raise ProtocolError(f"no server gave a backup ({reasons})")
    hint = "; start one: balsadb serve" if is_loopback(addresses) else ""
    raise NoServer(f"no server answers on its HTTP port ({reasons}){hint}")


def _headers(credentials: Credentials | None) -> dict[str, str]:
    if credentials is None:
        return {}
    user, password = credentials.username or "", credentials.password
    pair = os.fsencode(user) + b":" + (password if isinstance(password, bytes) else password.encode())
    return {"Authorization": "Basic " + base64.b64encode(pair).decode()}


def _fetch(host: str, port: int, work: str, headers: dict[str, str], seconds: float) -> None:
    """Receive the files of a snapshot into `work`, and verify them."""
    # Servers use TLS on their HTTP port only if it is not bound to a loopback address.
    tls = None if is_loopback([(host, port)]) else client_context()
    if tls is None:
        connection = HTTPConnection(host, port, timeout=seconds)
    else:
        connection = HTTPSConnection(host, port, timeout=seconds, context=tls)
    try:
        connection.request("POST", "/backup", headers=headers)
        response = connection.getresponse()
        if response.status != 200:
            reason = response.read(REASON_BYTES_MAX).decode(errors="replace").strip()
            if response.status == 404:
                reason = "this is not the HTTP port of a BalsaDB server that makes backups"
            if response.status == 401:
                raise AuthenticationError(reason or "NOAUTH")
            raise _Refused(reason or f"status {response.status}")
        decoder = FrameDecoder()
        decoder.expect_transfer()
        incoming: Incoming | None = None
        while data := response.read1(READ_BYTES):
            for frame in decoder.feed(data):
                if isinstance(frame, Offer) and incoming is None:
                    incoming = Incoming(OsFiles(), work, frame)
                elif isinstance(frame, Chunk) and incoming is not None:
                    incoming.take(frame)
                else:
                    raise ProtocolError("the server sent something else than a state")
        if incoming is None or not incoming.complete:
            raise HTTPException
    finally:
        connection.close()
    try:
        incoming.verify()
    except OSError as error:  # this is a local disk error, which the caller must not take for a network error
        raise StorageError(f"{work}: could not read or sync: {error.strerror or error}") from error
