"""backup, and its verification, and restore."""

from __future__ import annotations

import base64
import os
import shutil
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, nullcontext
from datetime import UTC, datetime
from http.client import HTTPConnection, HTTPException, HTTPSConnection, RemoteDisconnected
from pathlib import Path
from typing import Final, TypeAlias

from balsadb.address import format_address, is_loopback, parse_address, parse_addresses
from balsadb.cli.contact import TLS_SECONDS, Contact
from balsadb.cli.output import print_json, say, say_columns
from balsadb.cli.survey import answers_of
from balsadb.client.call import Address
from balsadb.client.credentials import Credentials
from balsadb.client.servers import describe_failure
from balsadb.client.tls import client_context
from balsadb.errors import (
    AuthenticationError,
    BalsaError,
    CommandError,
    DataError,
    NoServer,
    ProtocolError,
    UsageError,
)
from balsadb.kv.databases import keys_among
from balsadb.storage.backup import SUFFIX, BackupInfo, Summary, verify_backup, write_backup
from balsadb.storage.backup_places import find_place
from balsadb.storage.bucket import is_in_bucket
from balsadb.storage.files import OsFiles
from balsadb.storage.moment import is_data_directory, write_moment
from balsadb.storage.saved_backups import find_saved
from balsadb.storage.state import StateStore
from balsadb.storage.transfer import Incoming
from balsadb.tls import is_spoken_at
from balsadb.wire.frame import FrameDecoder
from balsadb.wire.transfer import Chunk, Offer

DEFAULT_FROM: Final = "127.0.0.1:9001-9003"
"""The HTTP ports of `balsadb demo`."""
ASK_SECONDS: Final = 5.0
"""How long a server may take to say where its HTTP port is."""
READ_BYTES: Final = 256 * 1024
REASON_BYTES_MAX: Final = 500


_EXISTS: Final = "{} exists already; a backup gets a new file"
_NAME_THEM: Final = "if there is one, name it: --from HOST:9001"


class _Refused(BalsaError):
    """A server that answers, and gives no backup."""


def backup(path: str, sources: str | None, contact: Contact, seconds: float, as_json: bool) -> None:
    """Write the state of the first server that gives it into a new file."""
    addresses = [] if sources is None else parse_addresses(sources, "--from")
    beside, put = _into_bucket(path) if is_in_bucket(path) else _into_directory(path)
    addresses = addresses or find_http_ports(contact, min(seconds, ASK_SECONDS))
    work = tempfile.mkdtemp(prefix=f".{os.path.basename(path)}.", dir=beside)
    try:
        source = _fetch_from_any(addresses, work, contact.credentials, seconds)
        state = StateStore(f"{work}/incoming/files", read_only=True)
        try:
            summary = put(state, work)
        finally:
            state.close()
    finally:
        shutil.rmtree(work, ignore_errors=True)
    _show(path, summary, as_json, f" from {source}")


_Put: TypeAlias = Callable[[StateStore, str], Summary]
"""Makes a backup of a state, with a directory for files on the way."""


def _into_directory(path: str) -> tuple[str, _Put]:
    """Return where the work is done, and how a new file is made."""
    if os.path.lexists(path):
        raise UsageError(_EXISTS.format(path))
    # Beside the file, so that it can be renamed: a file under its own name is always a whole backup.
    directory = os.path.dirname(os.path.abspath(path))
    if not os.path.isdir(directory):
        raise UsageError(f"{directory} is not a directory; make it before the backup")

    def put(state: StateStore, work: str) -> Summary:
        summary = write_backup(f"{work}/backup", state, int(time.time() * 1000))
        if verify_backup(f"{work}/backup") != summary:
            raise ProtocolError(f"{path}: what was written is not what is there; check the disk")
        os.rename(f"{work}/backup", path)
        OsFiles().sync_directory(directory)
        return summary

    return directory, put


def _into_bucket(path: str) -> tuple[None, _Put]:
    """Return that the work is done where temporary files are, and how a new object is made."""
    url, _, name = path.rpartition("/")
    if not (is_in_bucket(url) and name.endswith(SUFFIX)):
        raise UsageError(f"{path}: write s3://BUCKET/PREFIX/NAME{SUFFIX}")
    place = find_place(url)
    if name in place.names():
        raise UsageError(_EXISTS.format(path))
    return None, lambda state, _: place.put(name, state, int(time.time() * 1000), "")


def verify(path: str, as_json: bool) -> None:
    """Read a whole backup and say what it is."""
    _show(path, verify_backup(path), as_json)


def list_saved(path: str) -> None:
    """Show the backups in a directory or bucket."""
    if not _has_several(path):
        raise UsageError(f"--list shows the backups in a directory or bucket, and {path} is none")
    _candidates(path, None)


def restore(path: str, settings: Mapping[str, object], config_file: str | None, at: str | None) -> None:
    """Make the data directory of one node of a new cluster, of a backup or of a stopped node's data."""
    from balsadb.cli.alone import complete
    from balsadb.server.config import format_members, make_identity, read_config_file
    from balsadb.storage.restore import restore as run

    os.umask(0o077)
    if at is not None and not _has_several(path):
        raise UsageError(f"--at chooses among the backups in a directory or bucket, and {path} is none")
    of_node = is_data_directory(path)
    candidates = _candidates(path, at) if _has_several(path) and not of_node else [path]
    from_file = read_config_file(config_file) if config_file else {}
    given = {name: value for name, value in settings.items() if value is not None}
    identity = make_identity(complete({**from_file, **given}))
    text = format_members(identity.cluster)
    for path in candidates:
        try:
            with _moment_of(path, at, identity.data_dir) if of_node else nullcontext(path) as file:
                summary = run(OsFiles(), file, identity.data_dir, identity.id, text, list(identity.cluster))
            break
        except DataError as error:
            if error.path != path or path == candidates[-1]:
                raise
            say(f"{path} is damaged ({error.problem}); trying the one before.", error=True)
    info = summary.info
    say(
        f"{identity.data_dir} is node {identity.id} of a new cluster, with the {_keys(info)} of {path} "
        f"as of entry {info.index}, which is of {_show_time(info.log_time_ms)}."
        f"{info.log_time_ms % 1000:03} UTC. What was written later is not in it."
    )
    if others := [str(member) for member in identity.cluster if member != identity.id]:
        same = "moment of this directory, or of a copy of it," if of_node else "file"
        say(
            f"Restore the same {same} for node{'s' * (len(others) > 1)} {', '.join(others)}, then start all "
            "of them with the same --cluster; the first start needs all of them."
        )


@contextmanager
def _moment_of(directory: str, at: str | None, data_dir: str) -> Iterator[str]:
    """Yield a temporary backup of what a stopped node had at a time, or at last."""
    if Path(data_dir).resolve().is_relative_to(Path(directory).resolve()):
        raise UsageError(f"{directory} is only read; restore into a directory outside of it")
    with tempfile.TemporaryDirectory(prefix="balsadb-restore-") as work:
        with tempfile.TemporaryDirectory(dir=work) as state:
            write_moment(directory, None if at is None else _moment(at), f"{work}/backup", state)
        yield f"{work}/backup"


def _has_several(path: str) -> bool:
    """Tell whether a path is a directory of backups, or a bucket or prefix, and not a backup."""
    return os.path.isdir(path) or (is_in_bucket(path) and not path.endswith(SUFFIX))


def _candidates(directory: str, at: str | None) -> list[str]:
    """Show the backups in a directory; return those up to a time, the newest first."""
    found = find_saved(directory)
    if not found:
        raise UsageError(f"there is no backup in {directory}")
    until_ms = None if at is None else _moment(at)[-1]
    rows = [("made (UTC)", "entry", "keys", "cluster", "file")]
    for one in found:
        name = os.path.basename(one.path)
        if (info := one.info) is None:
            rows.append(("damaged", "", "", "", name))
            continue
        keys = f"{keys_among(info.keys, info.databases):,}"
        rows.append((_show_time(info.created_ms), str(info.index), keys, info.cluster_id.hex()[:8], name))
    say_columns(rows)
    chosen = [one.path for one in found if one.info and (until_ms is None or one.info.created_ms <= until_ms)]
    if not chosen:
        raise UsageError(f"no sound backup in {directory} is " + (f"of {at} or before" if at else "there"))
    return chosen


def _moment(text: str) -> range:
    """Read a time as the milliseconds that it names: all of a second, unless it has a fraction.

    One without a zone is in UTC, as those in file names and in the list.
    """
    try:
        time_ = datetime.fromisoformat(text)
    except ValueError:
        raise UsageError(f"--at: {text!r} is not a time; write 2026-12-21T16:05, which is UTC") from None
    if time_.tzinfo is None:
        time_ = time_.replace(tzinfo=UTC)
    first_ms = int(time_.replace(microsecond=0).timestamp()) * 1000 + time_.microsecond // 1000
    return range(first_ms, first_ms + (1 if "." in text or time_.microsecond else 1000))


def _show_time(time_ms: int) -> str:
    return time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(time_ms / 1000))


def find_http_ports(contact: Contact, seconds: float) -> list[Address]:
    """Ask the servers where their HTTP ports are; those of followers come first, to spare the leader."""
    try:
        answers = answers_of(contact, seconds)
    except AuthenticationError:
        raise
    except CommandError as error:
        raise CommandError(f"{error}; {_NAME_THEM}") from None
    found: list[Address] = []
    known = [(parse_address(answer.address)[0], answer.facts) for answer in answers if answer.facts]
    for reached, facts in sorted(known, key=lambda pair: pair[1]["role"] == "leader"):
        if listening := facts.get("http_address"):
            host, port = parse_address(listening)
            if is_loopback([(host, port)]) and not is_loopback([(reached, port)]):
                continue
            found.append((reached, port))  # by the name that its certificate has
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


def _fetch_from_any(
    addresses: list[tuple[str, int]], work: str, credentials: Credentials | None, seconds: float
) -> str:
    failures: dict[str, str] = {}
    answered = False
    for host, port in addresses:
        address = format_address(host, port)
        try:
            _fetch(host, port, work, _headers(credentials), seconds)
            return address
        except _Refused as error:
            answered = True
            failures[address] = str(error)
        except RemoteDisconnected:
            answered = True
            failures[address] = (
                "speaks TLS; give --tls-ca FILE"
                if client_context() is None and is_spoken_at(host, port, TLS_SECONDS)
                else "closed the connection without an answer; is this its HTTP port?"
            )
        except OSError as error:
            if error.filename is not None:
                raise  # a file of ours, and not the connection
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
    """Receive the files of a state into `work`, and check them."""
    # As servers do it: the HTTP port speaks TLS when it can be reached from other machines.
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
        incoming.verify()
    finally:
        connection.close()


def _show(path: str, summary: Summary, as_json: bool, source: str = "") -> None:
    info, checksum = summary.info, summary.checksum.hex()
    if as_json:
        facts = {
            "file": path,
            "cluster_id": info.cluster_id.hex(),
            "index": info.index,
            "term": info.term,
            "log_time_ms": info.log_time_ms,
            "keys": keys_among(info.keys, info.databases),
            "bytes": summary.length,
            "created_ms": info.created_ms,
            "sha256": checksum,
        }
        print_json(facts)
        return
    created = f"{_show_time(info.created_ms)} UTC"
    say(f"{path}: a sound backup{source}")
    say(f"  state    as of entry {info.index} of term {info.term}, {_keys(info)}")
    say(f"  cluster  {info.cluster_id.hex() or 'not named yet'}")
    say(f"  file     {summary.length:,} bytes, made {created}")
    say(f"  sha256   {checksum}")


def _keys(info: BackupInfo) -> str:
    number = keys_among(info.keys, info.databases)
    return f"{number:,} key{'s' * (number != 1)}"
