"""Gives each delivery of a message a tag and a queue of its own.

An exchange puts the same message, with the same delivery tag, into every queue that matches. kombu keys its
records by that tag, and requeues through the exchange. So acknowledging one copy drops the record of another,
and requeueing one copy repeats all. Here the consumer replaces the tag, whoever has sent the message.
"""

from __future__ import annotations

from typing import Any

from kombu.utils.uuid import uuid


class Delivery(dict[str, Any]):
    """The payload of a message that was taken from a queue."""

    def __init__(self, payload: dict[str, Any], queue: str, recorded_as: str = "") -> None:
        """`recorded_as` is the tag of its record, if that was made as the message was taken."""
        super().__init__(payload)
        self.queue = queue
        self.is_recorded = bool(recorded_as)
        self["properties"]["delivery_tag"] = recorded_as or uuid()
