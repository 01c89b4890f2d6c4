"""Checks passwords without blocking the node: in threads, a few at a time, and rate-limited.

    1. Credentials that were checked before are found in a cache by a fast keyed hash, in 3 us. So it is cheap
       when hundreds of clients reconnect at once, and a stale password counts as one failure only.
    2. Credentials that are already being checked are not checked twice: all their clients share the result.
    3. Any other check is queued for a thread. The queue is short, shorter still per address, and an address
       with many failures must wait before it may try again. Clients beyond these limits get TRYAGAIN.
    4. The reply to a wrong password is delayed.
    5. Before a user is looked up, a read barrier brings this node up to date, so that a password set or
       removed on another node takes effect here immediately.

The user `default` needs neither a thread nor a quorum (`default_user.py`), so only step 4 applies to it.

The cache of step 1 is safe. It does not speed up new guesses. The key of its hash is random and lives only as
long as the process, so the hashes are useless elsewhere; and a program that can read the process's memory
sees the passwords anyway. An entry is valid only while the user's password hashes still give that result.
"""

from __future__ import annotations

import asyncio
import hmac
import ipaddress
import os
from collections import deque
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Final

from balsadb.daemon.event_log import event_log
from balsadb.protocol.reply import ErrorReply
from balsadb.server.auth.accounts import Accounts, Identity
from balsadb.server.auth.passwords import ANY, DEFAULT, WRONG_PASSWORD, matching
from balsadb.server.auth.user_changes import Loggable, has_secrets, make_loggable
from balsadb.server.runtime.periodic import Periodic

CHECKS_MAX: Final = 2
"""Limit on concurrent password checks. Each takes a thread and 16 MiB of memory for scrypt."""
WAITING_MAX: Final = 64
"""Limit on the checks queued for a thread: about four seconds of work."""
WAITING_PER_ADDRESS_MAX: Final = 8
"""Limit on the checks from one address, queued or running."""
FAILURE_SECONDS: Final = 0.25
"""Delay of the answer to a wrong password."""
FAILURES_PER_CONNECTION_MAX: Final = 3
"""After this many wrong passwords a connection is closed."""
FAILURES_PER_ADDRESS_MAX: Final = 10
FAILURES_SECONDS: Final = 10.0
"""Length of the window in which different wrong passwords are counted per client address.

After `FAILURES_PER_ADDRESS_MAX` of them, the address can log in only with cached credentials until the window
ends. The window is short because legitimate clients may share the address with an attacker.
"""
ADDRESSES_MAX: Final = 4096
"""Limit on the client addresses whose failed logins are counted; beyond it the oldest is forgotten."""
KNOWN_MAX: Final = 1024
"""Size of each cache of checked credentials; beyond it the oldest entry is evicted."""
REPORT_SECONDS: Final = 60.0
"""Minimum interval between two event log lines that report wrong passwords."""
ID_SECONDS: Final = 0.02
ID_POLLS_MAX: Final = 50
"""How many times, `ID_SECONDS` apart, an ACL change polls for the cluster id, from which salts are derived. A
new cluster gets its id right after its first election."""

_TOO_MANY: Final = ErrorReply(
    b"TRYAGAIN too many passwords are being checked; nothing was done", by_node=True
)
_TOO_OFTEN: Final = ErrorReply(
    b"TRYAGAIN too many wrong passwords came from this address; nothing was done", by_node=True
)
_NOT_CHECKED: Final = ErrorReply(
    b"TRYAGAIN the password could not be checked; nothing was done", by_node=True
)

_NO_CLUSTER: Final = ErrorReply(
    b"TRYAGAIN this cluster has only just begun and has no id yet; nothing was done", by_node=True
)

type Done = Callable[[ErrorReply | None], None]
"""Called with None if the password was correct, else with the error reply."""


class Attempt:
    """One client's pending login."""

    __slots__ = ("done", "party")

    def __init__(self, party: str, done: Done) -> None:
        self.party = party
        self.done: Done | None = done
        """The callback for the result; None once it was called or the client has disconnected."""

    def cancel(self) -> None:
        """Drop the callback, because the client has disconnected."""
        self.done = None

    def answer(self, refusal: ErrorReply | None) -> None:
        """Pass the result to the callback, unless the attempt was already answered or cancelled."""
        done, self.done = self.done, None
        if done is not None:
            done(refusal)


class _Check:
    """One queued or running check of a name and password, with all the clients that sent them."""

    __slots__ = ("attempts", "key", "party", "password", "user")

    def __init__(self, key: bytes, party: str, user: bytes, password: bytes) -> None:
        self.key = key
        self.party = party
        self.user = user
        self.password = password
        self.attempts: list[Attempt] = []


class Logins:
    """Checks the passwords of all clients of one node."""

    def __init__(self, accounts: Accounts) -> None:
        self.accounts = accounts
        self._loop = asyncio.get_running_loop()
        self._threads = ThreadPoolExecutor(CHECKS_MAX, thread_name_prefix="password")
        self._key = os.urandom(32)
        self._known: dict[bytes, bytes] = {}
        """The cache of verified credentials. Maps the HMAC of a name and password to the stored password hash
        that they matched."""
        self._wrong: dict[bytes, Sequence[bytes]] = {}
        """The same for rejected credentials, with all the hashes that they did not match."""
        self._checks: dict[bytes, _Check] = {}
        self._waiting: deque[_Check] = deque()
        self._running = 0
        self._asking = 0
        """Number of password checks that wait for a read barrier."""
        self.confirm: Callable[[Done], None] = lambda done: done(None)
        """Runs a read barrier and calls back with None or an error reply. Set by `ClientRegistry`."""
        self._parties: dict[str, int] = {}
        """Number of pending password checks per client address."""
        self._failures: dict[str, tuple[int, float]] = {}
        """For each address, the number of wrong passwords and when that count expires."""
        self._reported = 0
        """Number of wrong passwords since they were last reported in the event log."""
        self._last_party = ""
        self._reporting = Periodic("reporting wrong passwords", REPORT_SECONDS, self._say)

    def close(self) -> None:
        """Stop checking passwords. Clients with a pending login get no reply."""
        self._waiting.clear()
        self._checks.clear()
        self._reporting.stop()
        self._threads.shutdown(wait=False, cancel_futures=True)

    def log_in(self, address: str, user: bytes, password: bytes, done: Done) -> Attempt:
        """Start checking credentials from a client's `address`. `done` may be called before this returns."""
        attempt = Attempt(_party(address), done)
        if user == DEFAULT:
            if self.accounts.is_default(password):
                attempt.answer(None)
            else:
                self._reject([attempt])
            return attempt
        key = hmac.digest(self._key, b"%d:%b:%b" % (len(user), user, password), "sha256")
        check = self._checks.get(key)
        if check is None:
            refusal = self._refuse(attempt.party, self._is_known(key, user) or key in self._wrong)
            if refusal is not None:
                attempt.answer(refusal)
                return attempt
            check = self._checks[key] = _Check(key, attempt.party, user, password)
            self._parties[check.party] = self._parties.get(check.party, 0) + 1
            check.attempts.append(attempt)
            self._asking += 1
            self.confirm(partial(self._confirmed, check))
        else:
            check.attempts.append(attempt)
        return attempt

    def _is_known(self, key: bytes, user: bytes) -> bool:
        """Return whether credentials are in the cache and still valid."""
        hashes = self.accounts.hashes(user)
        return hashes is ANY or self._known.get(key) in hashes

    def _confirmed(self, check: _Check, refusal: ErrorReply | None) -> None:
        """Continue a password check after the read barrier has brought this node's ACL users up to date."""
        self._asking -= 1
        if refusal is None and self._wrong.get(check.key) == self.accounts.hashes(check.user):
            self._forget(check)
            self._reject(check.attempts)
            return
        if refusal is None and not self._is_known(check.key, check.user):
            self._wrong.pop(check.key, None)
            self._waiting.append(check)
            self._check_next()
            return
        self._forget(check)
        for attempt in check.attempts:
            attempt.answer(refusal)

    async def check(self, address: str, user: bytes, password: bytes) -> ErrorReply | Identity:
        """Check credentials for an async caller; return the user's identity as of the end of the check."""
        answer: asyncio.Future[ErrorReply | Identity] = self._loop.create_future()
        attempt = self.log_in(
            address, user, password, lambda why: answer.set_result(why or self.accounts.identify(user))
        )
        try:
            return await answer
        finally:
            attempt.cancel()

    def change_user(
        self, argv: Sequence[bytes], done: Callable[[Loggable], None], polls: int = ID_POLLS_MAX
    ) -> None:
        """Rewrite an ACL SETUSER or DELUSER for the Raft log, with hashed passwords, and pass it to `done`.

        `done` may be called before this returns, and gets a reply instead if there is nothing to log.
        """
        salt = self.accounts.salt
        if not salt and polls:
            self._loop.call_later(ID_SECONDS, self.change_user, argv, done, polls - 1)
        elif not salt:
            done(_NO_CLUSTER)
        elif has_secrets(argv):
            hashing = self._loop.run_in_executor(self._threads, make_loggable, argv, self.accounts)
            hashing.add_done_callback(lambda ended: done(_result(ended)))
        else:
            done(make_loggable(argv, self.accounts))

    def _refuse(self, party: str, is_cached: bool) -> ErrorReply | None:
        """Return the error if a rate limit forbids a password check for this address now, else None."""
        failures, until = self._failures.get(party, (0, 0.0))
        if failures >= FAILURES_PER_ADDRESS_MAX and self._loop.time() < until and not is_cached:
            return _TOO_OFTEN
        waiting = len(self._waiting) + self._asking
        if waiting >= WAITING_MAX or self._parties.get(party, 0) >= WAITING_PER_ADDRESS_MAX:
            return _TOO_MANY
        return None

    def _check_next(self) -> None:
        while self._waiting and self._running < CHECKS_MAX:
            check = self._waiting.popleft()
            if not any(attempt.done for attempt in check.attempts):
                self._forget(check)  # every client that waited for this check has disconnected
                continue
            self._running += 1
            hashes = self.accounts.hashes(check.user)
            future = self._loop.run_in_executor(self._threads, matching, check.password, hashes)
            future.add_done_callback(partial(self._checked, check, hashes))

    def _forget(self, check: _Check) -> None:
        self._checks.pop(check.key, None)
        left = self._parties.pop(check.party, 1) - 1
        if left:
            self._parties[check.party] = left

    def _checked(self, check: _Check, hashes: object, ended: asyncio.Future[bytes | None]) -> None:
        self._running -= 1
        if not ended.cancelled() and hashes != self.accounts.hashes(check.user):
            # An attempt may have joined this check after the user's passwords had changed.
            self._waiting.append(check)
            self._check_next()
            return
        self._forget(check)
        if ended.cancelled():
            return
        error = ended.exception()
        kept = None if error is not None else ended.result()
        if error is not None:
            event_log.say("login-unchecked", "error", message=type(error).__name__)
            for attempt in check.attempts:
                attempt.answer(_NOT_CHECKED)
        elif kept is not None and kept in self.accounts.hashes(check.user):
            _remember(self._known, check.key, kept, KNOWN_MAX)
            for attempt in check.attempts:
                attempt.answer(None)
        else:
            _remember(self._wrong, check.key, self.accounts.hashes(check.user), KNOWN_MAX)
            self._count_failure(check.party)
            self._reject(check.attempts)
        self._check_next()

    # ----------------------------------------------------------------- failures

    def _count_failure(self, party: str) -> None:
        now = self._loop.time()
        failures, until = self._failures.get(party, (0, 0.0))
        if now >= until:
            failures, until = 0, now + FAILURES_SECONDS
        _remember(self._failures, party, (failures + 1, until), ADDRESSES_MAX)

    def _reject(self, attempts: Sequence[Attempt]) -> None:
        for attempt in attempts:
            self._loop.call_later(FAILURE_SECONDS, attempt.answer, WRONG_PASSWORD)
            self._report(attempt.party)

    def _report(self, party: str) -> None:
        """Count a failed login for the event log, without the user name, which may be a mistyped password."""
        self._reported += 1
        self._last_party = party
        self._reporting.start()

    def _say(self) -> None:
        if self._reported:
            event_log.say("login-refused", "warning", count=self._reported, last_remote=self._last_party)
            self._reported = 0
        else:
            self._reporting.stop()


def _remember[K, V](table: dict[K, V], key: K, value: V, entries_max: int) -> None:
    """Add an entry as the newest, and evict the oldest beyond the limit."""
    table.pop(key, None)
    table[key] = value
    if len(table) > entries_max:
        del table[next(iter(table))]


def _result(ended: asyncio.Future[Loggable]) -> Loggable:
    """Return the result of the hashing thread, or TRYAGAIN if it failed, as when memory runs out."""
    return _NOT_CHECKED if ended.cancelled() or ended.exception() is not None else ended.result()


def _party(host: str) -> str:
    """Return the rate limit key of a client: its IPv4 address, or its IPv6 /64, which one host may own."""
    try:
        address = ipaddress.ip_address(host.partition("%")[0])
    except ValueError:
        return host
    if isinstance(address, ipaddress.IPv6Address):
        if address.ipv4_mapped is not None:
            return str(address.ipv4_mapped)
        return str(ipaddress.IPv6Network((address, 64), strict=False))
    return host
