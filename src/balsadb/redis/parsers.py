"""Adapts redis-py's reply parsers, whose interfaces differ between its versions."""

from __future__ import annotations

import inspect
from functools import cache
from typing import Any


@cache
def adapted(parser: Any) -> Any:
    """Subclass a redis-py parser so that a failover connection sees errors and messages as they were sent."""
    takes_pushes = "push_request" in inspect.signature(parser.read_response).parameters

    class Parser(parser):
        program_handler: Any = None
        """The program's `push_handler_func`, which is called when the program reads a message."""

        @classmethod
        def parse_error(cls, response: str) -> Any:
            error = super().parse_error(response)
            error.said = response
            return error

        def read_raw(self, pushes: bool) -> Any:
            """Read a reply without decoding its strings. Without `pushes`, RESP3 messages are skipped."""
            options = {"push_request": True} if pushes and takes_pushes else {}
            return self.read_response(disable_decoding=True, **options)

        def set_pubsub_push_handler(self, handler: Any) -> None:
            self.program_handler = handler

        set_push_handler = set_pubsub_push_handler  # its name in redis-py 5.0

    return Parser
