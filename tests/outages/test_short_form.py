"""The matrix with short timeouts. `make outages` runs it with default settings."""

from __future__ import annotations

import pytest

from e2e.small_disk import with_mounts
from installed import require, require_package


@pytest.mark.promise
@pytest.mark.timeout(900)
def test_programs_keep_their_promises_in_every_kind_of_outage(tmp_path):
    for program in ("node", "npm"):
        require(program)
    for package in ("celery", "django", "rq"):
        require_package(package)
    done = with_mounts("-m", "outages", "--short", "--logs", tmp_path)
    assert done.returncode == 0, done.stdout + done.stderr
