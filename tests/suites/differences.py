"""The tests that are known to pass on Redis and not on BalsaDB, from differences.toml."""

from __future__ import annotations

import tomllib
from fnmatch import fnmatchcase
from pathlib import Path

from suites.session import Result

FILE = Path(__file__).with_suffix(".toml")


def known_differences(suite: str, proxied: bool = False) -> dict[str, str]:
    """Return the reason for each pattern of tests; with `proxied`, also of those that differ only then."""
    entries = tomllib.loads(FILE.read_text()).get(suite, [])
    entries = [entry for entry in entries if proxied or not entry.get("proxy")]
    return {pattern: entry["reason"] for entry in entries for pattern in entry["tests"]}


def reason_for(test: str, result: Result, known: dict[str, str]) -> str | None:
    """Return why a test does not pass, if that is known. No reason excuses one that stops the node."""
    if result.outcome == "stopped":
        return None
    if result.outcome == "skipped":  # as for commands of a newer Redis than the node says it is
        return result.message
    name = test.partition("[")[0]
    return next((reason for pattern, reason in known.items() if fnmatchcase(name, f"*{pattern}")), None)
