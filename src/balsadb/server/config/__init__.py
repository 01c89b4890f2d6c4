"""Turns the settings that a server is given into its configuration. `balsadb.settings` declares them.

Flags override `BALSADB_*` environment variables, which override a TOML file. The CLI merges the three, and
`make_config` turns them into a `ServeConfig` or raises UsageError.
"""

from balsadb.server.config.embedded import complete_config
from balsadb.server.config.file import read_config_file
from balsadb.server.config.making import Identity, make_config, make_identity
from balsadb.settings.serve import SETTINGS, ServeConfig
from balsadb.settings.values import AUTO, format_members, parse_members

__all__ = [
    "AUTO",
    "SETTINGS",
    "Identity",
    "ServeConfig",
    "complete_config",
    "format_members",
    "make_config",
    "make_identity",
    "parse_members",
    "read_config_file",
]
