"""What several tests of the server share."""

from __future__ import annotations

import pytest

from balsadb.daemon import event_log
from certificates import certificates

__all__ = ["certificates"]


@pytest.fixture(autouse=True)
def an_event_log_with_room(monkeypatch):
    """Let no test have its lines left out because the ones before had many of the kind."""
    monkeypatch.setattr(event_log.event_log, "_kinds", {})


@pytest.fixture
def password_file(tmp_path):
    """A file with the password `secret`."""
    path = tmp_path / "password"
    path.write_text("secret\n")
    path.chmod(0o600)
    return str(path)
