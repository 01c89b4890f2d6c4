"""Parsers for the values of settings, which come as text from flags and variables, or typed from TOML.

Each takes the setting's `name` for its UsageError.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress

from balsadb.errors import UsageError
from balsadb.kv.protocol.shard_map import HOME, SHARDS_MAX, is_shard_name
from balsadb.util.address import format_address, is_ip_address, parse_address
from balsadb.util.values import read_flag, read_size

NODE_ID_MAX = 65_535
"""Upper bound of `--id`. Operators choose node ids by hand, so a larger one is most likely a typo."""
CLUSTER_MEMBERS_MAX = 64
"""Maximum number of initial members. Five or seven are sensible; this only catches mistakes."""
MASTER_NAMES_MAX = 64
"""Limit on the number of `--master-names`; each name is a separate entry in Sentinel replies."""

AUTO = "auto"
"""Value of `--http-listen` that lets the node choose the address; see `http.default_address`."""
OFF = "off"
"""Value of `--http-listen` that disables the HTTP port."""


def flag(name: str) -> str:
    """Return the flag of a setting, such as `--data-dir` for `data_dir`."""
    return name if name.startswith("--") else "--" + name.replace("_", "-")


def parse_text(value: object, name: str) -> str:
    """Parse a string that is not empty."""
    # An environment variable that was set from a file written on Windows may include a line ending.
    text = value.strip("\r\n") if isinstance(value, str) else ""
    if not text:
        raise UsageError(f"{flag(name)} must be a text")
    return text


def parse_truth(value: object, name: str) -> bool:
    """Parse true or false."""
    return read_flag(value, flag(name))


def parse_mode(value: object, name: str) -> int:
    """Parse file permissions in octal digits."""
    # A TOML number is refused: 0o660 would arrive as 432, which are octal digits too.
    if not isinstance(value, str) or not re.fullmatch(r"0?[0-7]{3}", value.strip()):
        raise UsageError(f'{flag(name)}: {value!r} is not a text of three octal digits, such as "660"')
    return int(value, 8)


def parse_choice(value: object, name: str, choices: Sequence[str]) -> str:
    """Parse one of `choices`, in any letter case. `yes` and `no` have the spellings of any switch."""
    text = str(value).strip().lower()
    if "yes" in choices:
        with suppress(UsageError):
            text = "yes" if read_flag(text, name) else "no"
    if text not in choices:
        raise UsageError(f"{flag(name)}: {value!r} is none of {', '.join(choices)}")
    return text


def parse_host_port(value: object, name: str) -> str:
    """Parse `HOST:PORT` into its canonical form."""
    return format_address(*parse_address(parse_text(value, name), flag(name)))


def parse_http_address(value: object, name: str) -> str | None:
    """Parse `--http-listen`: an address, `AUTO`, or None for `OFF`."""
    word = str(value).strip().lower()
    if word == OFF:
        return None
    return AUTO if word == AUTO else parse_host_port(value, name)


def parse_number(value: object, name: str, low: int, high: int) -> int:
    """Parse a whole number from `low` to `high`."""
    text = str(value).strip()
    # Reject True and "1_0", although Python accepts both as integers.
    if isinstance(value, bool) or not re.fullmatch(r"[0-9]{1,18}", text) or not low <= int(text) <= high:
        raise UsageError(f"{flag(name)}: {value!r} is not a number from {low:,} to {high:,}")
    return int(text)


def parse_size(value: object, name: str) -> int:
    """Parse a size such as `64MiB` into bytes."""
    return read_size(value, flag(name))


def parse_duration_ms(value: object, name: str) -> int:
    """Parse a duration such as `30m`."""
    match = re.fullmatch(r"([0-9]{1,9})\s*(s|m|h|d)", str(value).strip(), re.IGNORECASE)
    if match is None or not int(match[1]):
        raise UsageError(f"{flag(name)}: {value!r} is not a time; write 30m, 1h or 1d")
    return int(match[1]) * {"s": 1_000, "m": 60_000, "h": 3_600_000, "d": 86_400_000}[match[2].lower()]


def parse_master_names(value: object, name: str) -> tuple[str, ...]:
    """Parse the Sentinel master names of `--master-names` from a comma-separated string or a TOML list."""
    text = ",".join(map(str, value)) if isinstance(value, list | tuple) else parse_text(value, name)
    names = tuple(dict.fromkeys(part for part in re.split(r"[,\s]+", text) if part))
    if not 1 <= len(names) <= MASTER_NAMES_MAX or not all(re.fullmatch(r"[!-~]{1,128}", n) for n in names):
        raise UsageError(
            f"{flag(name)}: {text!r} is not 1 to {MASTER_NAMES_MAX} names in ASCII with commas between them"
        )
    return names


def parse_member_table(value: object, name: str) -> dict[int, str]:
    """Parse member addresses from a string (`1=HOST:8001,...`), a list of strings, or a TOML table."""
    if isinstance(value, Mapping):
        value = [f"{node_id}={address}" for node_id, address in value.items()]
    if isinstance(value, list | tuple):
        value = ",".join(map(str, value))
    if not isinstance(value, str):
        raise UsageError(f'{flag(name)} must be a text such as "1=HOST:8001,2=HOST:8002" or a table')
    return parse_members(value, flag(name))


def parse_host(value: object, name: str) -> str:
    """Parse a host name or IP address without a port."""
    host = parse_text(value, name).strip().lower()
    if not (is_ip_address(host) or re.fullmatch(r"[a-z0-9_][a-z0-9_.-]{0,252}", host)):
        raise UsageError(f"{flag(name)}: {host!r} is no host name or IP address; write it without a port")
    return host


def parse_shard(value: object, name: str) -> str:
    """Parse the name of a new shard."""
    if not isinstance(value, str) or not is_shard_name(value) or value == HOME:
        raise UsageError(
            f"{flag(name)}: a name has up to 40 lower-case letters, digits and hyphens, and is not {HOME!r}"
        )
    return value


def parse_shards(value: object, name: str) -> dict[str, int]:
    """Parse `b,c=7010`, or such a TOML list, into client ports by name. 0 stands for no given port."""
    text = ",".join(map(str, value)) if isinstance(value, list | tuple) else value
    if not isinstance(text, str):
        raise UsageError(f'{flag(name)} takes the names of shards, such as "b,c,d"')
    shards: dict[str, int] = {}
    for part in filter(None, re.split(r"[,;\s]+", re.sub(r"\s*=\s*", "=", text))):
        shard, equals, port = part.partition("=")
        if parse_shard(shard, name) in shards:
            raise UsageError(f"{flag(name)} names {shard} twice")
        shards[shard] = parse_number(port, name, 1, 65_535) if equals else 0
    if text.strip().isdigit():  # `balsadb demo --shards` takes a count
        raise UsageError(f"{flag(name)} takes names, such as b,c,d; if {text} is one, add a comma to it")
    if len(shards) >= SHARDS_MAX:
        raise UsageError(f"{flag(name)}: a cluster has at most {SHARDS_MAX} shards, including {HOME}")
    return dict(sorted(shards.items()))


def parse_hosts(value: object, name: str) -> tuple[str, ...]:
    """Parse the host names of a cluster's nodes from a string or a TOML list."""
    text = ",".join(map(str, value)) if isinstance(value, list | tuple) else parse_text(value, name)
    hosts = tuple(parse_host(host, name) for host in re.split(r"[,;\s]+", text) if host)
    if not 1 <= len(set(hosts)) == len(hosts) <= CLUSTER_MEMBERS_MAX:
        raise UsageError(f"{flag(name)} must name 1 to {CLUSTER_MEMBERS_MAX} nodes, each of them once")
    return hosts


def parse_by_database(text: str, name: str) -> list[tuple[bytes, bytes]]:
    """Parse a value such as `2gb,db1=500mb` into the names and values of CONFIG SET."""
    # Imported late, because every `balsadb` command loads this module.
    from balsadb.kv.protocol.setting_types import BadSettingError
    from balsadb.kv.state.memory_limits import MEMORY_SETTINGS

    found: dict[bytes, bytes] = {}
    for part in filter(None, text.lower().replace(" ", "").split(",")):
        database, _, value = part.rpartition("=")
        setting = f"{flag(name)[2:]}-{database}".rstrip("-").encode()
        if setting not in MEMORY_SETTINGS:
            raise UsageError(f"{flag(name)}: {database!r} is no database; they are db0 to db15")
        try:
            found[setting] = MEMORY_SETTINGS[setting].parse(re.sub("ib$", "b", value).encode())
        except BadSettingError as error:
            raise UsageError(f"{flag(name)} {part}: {error.args[0].decode()}") from None
    return sorted(found.items())


def check_by_database(value: object, name: str) -> str:
    """Return a value as text, once `parse_by_database` has accepted it."""
    parse_by_database(str(value), name)
    return str(value)


def parse_members(text: str, what: str = "--cluster") -> dict[int, str]:
    """Read `1=HOST:8001,2=HOST:8002` into addresses by ascending id."""
    members: dict[int, str] = {}
    for part in filter(None, re.split(r"[,;\s]+", re.sub(r"\s*=\s*", "=", text))):
        number, equals, address = part.partition("=")
        if not equals:
            raise UsageError(f"{what}: {part!r} is not ID=HOST:PORT")
        node_id = parse_number(number, what, 1, NODE_ID_MAX)
        if node_id in members:
            raise UsageError(f"{what}: node {node_id} is named twice")
        members[node_id] = format_address(*parse_address(address, what))
    return dict(sorted(members.items()))


def format_members(members: Mapping[int, str]) -> str:
    """Write members so that `parse_members` reads them back."""
    return ",".join(f"{node_id}={address}" for node_id, address in sorted(members.items()))
