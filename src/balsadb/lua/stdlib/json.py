"""The `cjson` library."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from balsadb.lua.runtime.failure import bad_argument, error, wrong_type
from balsadb.lua.runtime.holders import building
from balsadb.lua.runtime.run import Run
from balsadb.lua.runtime.values import FALSE, NULL, TRUE, Boolean, FrozenTable, Function, Table, Value
from balsadb.lua.stdlib import arguments, json_decoder, json_encoder
from balsadb.lua.stdlib.json_settings import Settings

_INT_MAX: Final = 2**31 - 1
_CALL_STEPS: Final = 8
_NEW_STEPS: Final = 200
_NEW_BYTES: Final = 4_096
"""Steps charged for `cjson.new`, whose table and ten closures take about 3 KB."""


def _functions(settings_of: Callable[[Run], Settings]) -> dict[bytes, Function]:
    """Return a set of `cjson` functions that share one Settings object."""

    @building
    def encode(run: Run, *values: Value) -> Value:
        if len(values) != 1:
            raise bad_argument(1, b"expected 1 argument")
        run.surcharge(_CALL_STEPS)
        start_bytes = run.allocated  # noqa: F841
        return json_encoder.encode(run, settings_of(run), values[0])

    @building
    def decode(run: Run, *values: Value) -> Value:
        if len(values) != 1:
            raise bad_argument(1, b"expected 1 argument")
        text = arguments.string(1, values[0])
        if len(text) >= 2 and 0 in text[:2]:
            raise error(b"JSON parser does not support UTF-16 or UTF-32")
        run.spend_scan(len(text))
        run.surcharge(_CALL_STEPS)
        start_bytes = run.allocated  # noqa: F841
        return json_decoder.decode(run, settings_of(run), text)

    def encode_sparse_array(run: Run, *values: Value) -> Value:
        converts, ratio, safe = _given(3, values)
        settings = settings_of(run)
        settings.converts_sparse = _chosen(converts, settings.converts_sparse)
        settings.sparse_ratio = _limited(2, ratio, settings.sparse_ratio, 0)
        settings.sparse_safe = _limited(3, safe, settings.sparse_safe, 0)
        return settings.converts_sparse, float(settings.sparse_ratio), float(settings.sparse_safe)

    def number_setting(name: str, least: int, most: int = _INT_MAX) -> Function:
        def function(run: Run, *values: Value) -> Value:
            settings = settings_of(run)
            [value] = _given(1, values)
            setattr(settings, name, _limited(1, value, getattr(settings, name), least, most))
            return float(getattr(settings, name))

        return function

    def choice_setting(name: str, *others: bytes) -> Function:
        def function(run: Run, *values: Value) -> Value:
            settings = settings_of(run)
            setattr(settings, name, _chosen(*_given(1, values), getattr(settings, name), *others))
            return getattr(settings, name)

        return function

    def new(run: Run, *_: Value) -> Value:
        run.surcharge(_NEW_STEPS)
        run.allocate(_NEW_BYTES)
        settings = Settings()
        return Table({**_functions(lambda run: settings), **VALUES})

    return {
        b"decode": decode,
        b"decode_invalid_numbers": choice_setting("decodes_invalid"),
        b"decode_max_depth": number_setting("decode_depth", 1),
        b"encode": encode,
        b"encode_invalid_numbers": choice_setting("encodes_invalid", b"null"),
        b"encode_keep_buffer": choice_setting("keeps_buffer"),
        b"encode_max_depth": number_setting("encode_depth", 1),
        b"encode_number_precision": number_setting("digits", 1, 14),
        b"encode_sparse_array": encode_sparse_array,
        b"new": new,
    }


def _given(count: int, values: tuple[Value, ...]) -> tuple[Value, ...]:
    if len(values) > count:
        raise bad_argument(count + 1, b"found too many arguments")
    return values + (None,) * (count - len(values))


def _limited(position: int, value: Value, default: int, least: int, most: int = _INT_MAX) -> int:
    if value is None:
        return default
    number = arguments.integer(position, value)
    if not least <= number <= most:
        raise bad_argument(1, b"expected integer between %d and %d" % (least, most))
    return number


def _chosen(value: Value, default: Value, *others: bytes) -> Value:
    """Parse the value of an option: a boolean, `on`, `off`, or one of `others`."""
    if value is None or type(value) is Boolean:
        return default if value is None else value
    if type(value) not in (bytes, float):
        raise wrong_type(1, b"string", value)
    name = arguments.string(1, value)
    if name in others:
        return name
    if name not in (b"on", b"off"):
        raise bad_argument(1, b"invalid option '%b'" % name)
    return TRUE if name == b"on" else FALSE


VALUES: Final = {b"null": NULL, b"_NAME": b"cjson", b"_VERSION": b"2.1.0"}
FUNCTIONS: Final = _functions(lambda run: run.json)
TABLE: Final = FrozenTable({**FUNCTIONS, **VALUES})
