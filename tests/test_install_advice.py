"""Nothing tells a user to fetch a package or an image by our name: none is published, and anyone could."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[1]
FOLDERS = (".ci", ".github", "benchmarks", "client", "deploy", "docs", "src")
KINDS = {"", ".md", ".py", ".service", ".toml", ".yaml", ".yml"}

INSTALLER = r"(?:pip3?|pipx|uv tool|conda) +install|(?:uv|poetry|pdm) +add|pipx +run|uvx|docker +pull"
BY_NAME = re.compile(rf"(?:{INSTALLER})(?: +[^\s`;&|#]+)*? +[\"']?balsadb(?:[-_]client)?(?![\w/-]|\.\w)")


@pytest.mark.parametrize(
    ("text", "found"),
    [
        ("/opt/balsadb/bin/pip install balsadb", True),
        ("`pip install --find-links dist balsadb`.", True),
        ("pip install -U 'balsadb-client>=0.3'", True),
        ("needs boto3: pip install 'balsadb[s3]'", True),
        ("uvx balsadb serve", True),
        ("/opt/balsadb/bin/pip install . && balsadb serve", False),
        ("`pip install ./client` installs it as `balsadb`", False),
        ("pip install git+https://HOST/OWNER/balsadb.git", False),
    ],
)
def test_the_search_knows_a_name_from_a_path(text, found):
    assert bool(BY_NAME.search(text)) == found


@pytest.mark.slow
def test_no_file_installs_by_the_bare_name():
    paths = [*ROOT.iterdir(), *(path for folder in FOLDERS for path in (ROOT / folder).rglob("*"))]
    texts = {
        path: path.read_text(errors="replace")
        for path in paths
        if path.suffix in KINDS and path.is_file() and path.name != ".coverage"
    }
    assert ROOT / "deploy/systemd/balsadb.service" in texts
    assert {path: found[0] for path, text in texts.items() if (found := BY_NAME.search(text))} == {}


def test_an_image_is_built_on_the_spot_or_named_by_the_user():
    for path in (ROOT / "deploy").rglob("*.yaml"):
        text = path.read_text()
        for image in re.findall(r"^ *image: (\S+)", text, re.MULTILINE):
            assert image == '""' or "pull_policy: never" in text, path


def test_a_missing_redis_py_is_named_with_the_python_that_lacks_it():
    program = "import sys; sys.modules['redis'] = None; import balsadb.redis"
    said = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True).stderr
    assert re.search(rf"needs redis-py: '?{re.escape(sys.executable)}'? -m pip install redis$", said)
