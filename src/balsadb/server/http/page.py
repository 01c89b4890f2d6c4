"""The dashboard's static files, served with a Content Security Policy that allows only these files."""

from __future__ import annotations

from collections.abc import Mapping
from importlib import resources
from typing import Final

FOLDER: Final = "dashboard"
TYPES: Final = {
    "html": "text/html; charset=utf-8",
    "css": "text/css; charset=utf-8",
    "js": "text/javascript; charset=utf-8",
}
POLICY: Final = (
    "default-src 'none'",
    "script-src 'self'",
    "style-src 'self'",
    "connect-src 'self'",
    "frame-src 'self'",  # for the backup's download, whose refusal the page reads there
    "img-src data:",
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
    "require-trusted-types-for 'script'",
)


class Page:
    """The dashboard's files by URL path, each with its response headers."""

    def __init__(self) -> None:
        """Load the files from the package."""
        self.files: dict[str, tuple[bytes, Mapping[str, str]]] = {}
        for file in resources.files(__package__).joinpath(FOLDER).iterdir():
            kind = TYPES.get(file.name.rpartition(".")[2])
            if kind is not None:
                path = "/" if file.name == "index.html" else f"/{FOLDER}/{file.name}"
                self.files[path] = file.read_bytes(), _headers(kind)


def _headers(kind: str) -> Mapping[str, str]:
    return {
        "Content-Type": kind,
        "Content-Security-Policy": "; ".join(POLICY),
        "Cache-Control": "no-store",
        "Cross-Origin-Resource-Policy": "same-origin",
        "Referrer-Policy": "no-referrer",
        "X-Content-Type-Options": "nosniff",
    }
