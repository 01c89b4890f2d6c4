"""Watches when a node's certificates and CAs expire, and those that its clients present."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from balsadb.daemon.event_log import event_log
from balsadb.server.runtime.periodic import Periodic
from balsadb.server.tls.certificates import Certificates
from balsadb.util.validity import DAY_SECONDS, WARNING_SECONDS, Certificate, Validity, common_name, end_of

LOOK_SECONDS: Final = 1.0
CLIENTS_MAX: Final = 64
"""Limit on the remembered client certificates, all of which expire soon."""


class Expiry:
    """The certificate that expires first, and a daily warning in the log."""

    def __init__(self, ports: Mapping[str, Certificates | None], now: Callable[[], float]) -> None:
        """`ports` has the certificates of each port, if it has any; `now` returns Unix seconds."""
        self._ports = {port: one for port, one in ports.items() if one is not None}
        self._now = now
        self.first: Validity | None = None
        self.expired: str | None = None
        """Names an expired certificate or CA without which the node accepts no new connections."""
        self._clients: dict[str, tuple[float, float]] = {}
        """By common name: when a client's certificate expires, and when it was last presented."""
        self._warned: dict[tuple[str, bool], float] = {}
        self.looking = Periodic("looking at the certificates", LOOK_SECONDS, self.look)

    def authorities(self) -> dict[str, float]:
        """Return when the first CA of each port expires."""
        ends = {port: [one.until_s for one in self._of(port) if one.is_ca] for port in self._ports}
        return {port: min(some) for port, some in ends.items() if some}

    @property
    def of_clients(self) -> float | None:
        """When the first of the client certificates of the last day expires; None unless that is soon."""
        return min((until_s for until_s, _ in self._clients.values()), default=None)

    def presented(self, certificate: Certificate) -> None:
        """Note the certificate of a client that has connected."""
        name, until_s, now = common_name(certificate), end_of(certificate), self._now()
        if until_s - now > WARNING_SECONDS:
            self._clients.pop(name, None)  # it may have been renewed
        elif name in self._clients or len(self._clients) < CLIENTS_MAX:
            self._clients[name] = until_s, now
            self._warn(Validity(f'the certificate of the client "{name}"', until_s), now)

    def look(self) -> None:
        """Take up changed files, and compare their dates with the clock."""
        now = self._now()
        self._clients = {name: one for name, one in self._clients.items() if now - one[1] < DAY_SECONDS}
        self._warned = {key: at for key, at in self._warned.items() if now - at < DAY_SECONDS}
        own = sorted((one for port in self._ports for one in self._of(port)), key=lambda one: one.until_s)
        for one in own:
            self._warn(one, now)
        self.expired = own[0].describe(now) if own and own[0].until_s <= now else None
        if (until_s := self.of_clients) is not None:
            own.append(Validity("the certificate of a client, which the log names,", until_s))
        self.first = min(own, key=lambda one: one.until_s, default=None)

    def _of(self, port: str) -> list[Validity]:
        now = self._now()
        return [one for one in self._ports[port].validities if one.matters(now)]

    def _warn(self, one: Validity, now: float) -> None:
        is_over = one.until_s <= now
        if one.until_s - now <= WARNING_SECONDS and (one.what, is_over) not in self._warned:
            self._warned[one.what, is_over] = now
            event_log.say("certificate-expiry", "error" if is_over else "warning", message=one.describe(now))
