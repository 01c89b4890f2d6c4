"""Chooses the class of a pool's connections, and completes its settings."""

from __future__ import annotations

import copyreg
import warnings
from abc import ABCMeta
from collections.abc import Mapping
from functools import cache
from types import FunctionType
from typing import Any, Final, NamedTuple

from balsadb.errors import UsageError
from balsadb.redis.adapter import FailOver
from balsadb.redis.settings import find_settings

_ADDRESS: Final = frozenset({"host", "port", "path"})


class Kinds(NamedTuple):
    """Our connection classes for one of redis-py's APIs. The last base of each is its class in redis-py."""

    plaintext: Any
    tls: Any
    unix: Any

    def settle(self, url: str | None, arguments: Mapping[str, Any]) -> dict[str, Any]:
        """Return the settings of a pool, with its `connection_class`. Raises UsageError."""
        given = dict(arguments)
        theirs = given.pop("connection_class", None)
        base = self._find_base(theirs)
        if theirs is not None and base is None:
            warn_without_failover("connection_class", theirs)
            return {**arguments} if url is None else _located(url, given) | {"connection_class": theirs}
        if base is self.unix:
            if url is not None:
                raise UsageError("connection_class: a Unix socket has a path, and no URL")
            return given | {"connection_class": _with_failover(theirs, base)}
        if base is not None and given.setdefault("ssl", base is self.tls) != (base is self.tls):
            raise UsageError(f"ssl={given['ssl']} contradicts connection_class={theirs.__name__}")
        settings = find_settings(url, given)
        if not settings.pop("ssl"):
            _refuse_tls_settings(settings)
            base = self.plaintext
        elif base is None:
            base = self.tls
        return settings | {"connection_class": _with_failover(theirs, base)}

    def _find_base(self, theirs: Any) -> Any:
        """Return our counterpart of a class; None if it has none, or finds its servers by itself."""
        if not isinstance(theirs, type) or any("sentinel" in one.__module__ for one in theirs.__mro__):
            return None
        kinds = self.tls, self.unix, self.plaintext
        base = next((ours for ours in kinds if issubclass(theirs, ours.__bases__[-1])), None)
        return base if base and (issubclass(theirs, FailOver) or _cooperates(theirs, base)) else None


def _cooperates(theirs: Any, ours: Any) -> bool:
    """Tell whether a program's subclass of redis-py's class can run on top of our failover.

    It can't if it chooses its own server, or if it replaces one of our methods without calling `super()`.
    """
    mixins = [kind for kind in ours.__mro__ if kind not in ours.__bases__[-1].__mro__]
    own = [item for kind in theirs.__mro__ if kind not in ours.__mro__ for item in vars(kind).items()]
    for name, member in own:
        if isinstance(member, FunctionType):
            used = member.__code__.co_names
            replaces_ours = "super" not in used and any(name in vars(kind) for kind in mixins)
            if replaces_ours or not _ADDRESS.isdisjoint(used):
                return False
        elif name in _ADDRESS:
            return False
    return True


@cache
def _with_failover(theirs: Any, ours: Any) -> Any:
    """Return a class that is both. A program's own methods come first, as if it had subclassed ours."""
    if theirs is None or issubclass(ours, theirs):
        return ours
    return theirs if issubclass(theirs, FailOver) else _Combined(theirs.__name__, (theirs, ours), {})


class _Combined(ABCMeta):
    """The class of a class that `_with_failover` has made. Pickle can't find that by its name."""


copyreg.pickle(_Combined, lambda kind: (_with_failover, kind.__bases__))


def _located(url: str, given: Mapping[str, Any]) -> dict[str, Any]:
    """Return the settings for a class that we know nothing of, which must do TLS by itself."""
    return {name: value for name, value in find_settings(url, given).items() if name != "ssl"}


def _refuse_tls_settings(settings: dict[str, Any]) -> None:
    for name in [name for name in settings if name.startswith("ssl_")]:
        if settings.pop(name) is not None:
            raise UsageError(f"{name} needs TLS: a balsadbs:// URL, ssl=True or an SSLConnection")


def warn_without_failover(argument: str, kind: Any) -> None:
    """Warn that connections will be those of redis-py."""
    text = f"{argument}: with this {getattr(kind, '__name__', kind)}, a write may run twice after a failure"
    warnings.warn(f"{text}; use a pool of balsadb.redis", RuntimeWarning, stacklevel=4)
