"""The internal command through which CONFIG SET changes the settings of the whole cluster."""

from __future__ import annotations

from typing import Final

from balsadb.kv.protocol.event_classes import parse_classes
from balsadb.kv.protocol.features import UNSHARED
from balsadb.kv.protocol.setting_types import BadSettingError
from balsadb.kv.state.cluster_settings import CLUSTER_SETTINGS, SETTING_LEVELS
from balsadb.kv.state.derived_settings import configured, still_evicting
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.databases import DATABASES
from balsadb.protocol.errors import SYNTAX_ERROR, unknown_command
from balsadb.protocol.reply import OK, Reply

CONFIG_SET: Final = b"CONFIG.SET"
EVENTS: Final = b"notify-keyspace-events"


def set_for_cluster(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run `CONFIG.SET name value [name value ...]`, which changes all of the settings or none."""
    if not space.features.cluster_settings:
        return unknown_command(argv)
    if len(argv) % 2 == 0:
        return SYNTAX_ERROR
    given = dict(zip(argv[1::2], argv[2::2], strict=True))
    classes = parse_classes(given.pop(EVENTS)) if EVENTS in given else space.state.classes
    if classes is None or any(SETTING_LEVELS.get(name, UNSHARED) > space.features.level for name in given):
        return SYNTAX_ERROR
    try:
        values = {name: CLUSTER_SETTINGS[name].parse(value) for name, value in given.items()}
    except BadSettingError:
        return SYNTAX_ERROR
    shards = space.state.shards.map
    databases = shards.owned_by(shards.itself) or tuple(range(DATABASES))
    space.change_state(settings=configured(space.state.settings, values, databases))
    space.checksum_input.append(space.state.settings.changed)
    space.observed.overrides.update(still_evicting(space.state.settings, values, databases))
    space.choose_events(classes)
    return OK
